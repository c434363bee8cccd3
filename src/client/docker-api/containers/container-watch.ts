/**
 * Follows the containers of the cluster. Their changes become events, and open ports and folders.
 * Responses and the daemon's events arrive in any order, so the watch takes a state from them only
 * if it must be later than the known one. Otherwise it asks the sandbox's node.
 */
import type { IncomingMessage } from "node:http";
import { createParser } from "eventsource-parser";
import {
  type ChangeEvent,
  KeyedLock,
  type SandboxEnd,
  type SandboxInfo,
  backoffMs,
  errorText,
  isAppError,
  isMainRunning,
  readOwner,
} from "../../../domain/index.ts";
import type { Client } from "../../api/client.ts";
import type { CliIo } from "../../api/io.ts";
import { isEndOfRun, toStateKey } from "./container-changes.ts";
import { type Container, Containers, OWNER } from "./containers.ts";
import type { EngineEvents } from "./engine-events.ts";
import { fromDockerId } from "../protocol/ids.ts";
import { PublishedPorts } from "./published-ports.ts";
import { ServedFolders } from "./served-folders.ts";
import type { Signatures } from "./signatures.ts";

const UNREACHABLE_RETRY_MS = 5_000;
/** Longest time for which a new sandbox's event waits for the response to a creation. */
const MAX_HOLD_MS = 1_000;
const VOLUME_CHECK_PAUSES_MS = [0, 1_000, 10_000];

interface WatchDeps {
  readonly io: CliIo;
  readonly client: Client;
  readonly containers: Containers;
  readonly events: EngineEvents;
  readonly folders: ServedFolders;
  readonly ports: PublishedPorts;
  readonly signatures: Signatures;
}

export class ContainerWatch {
  readonly #deps: WatchDeps;
  readonly #known = new Map<string, Container>();
  /** Sandboxes whose next refresh is planned. */
  readonly #retries = new Set<string>();
  /** By sandbox: the refresh that has not begun yet. */
  readonly #queued = new Map<string, { done: Promise<void> }>();
  /** By sandbox: the keys of the states that responses have had, and whose events are to come. */
  readonly #expected = new Map<string, Set<string>>();
  /** Sandboxes whose deletion is published, and whose last events are to come. */
  readonly #deleted = new Set<string>();
  /** For each creation under way: the sandboxes that have changed since it began. */
  readonly #creations = new Set<Set<string>>();
  /** By sandbox: handles its first event, which may belong to one of these creations. */
  readonly #held = new Map<string, () => void>();
  readonly #lock = new KeyedLock();

  constructor(deps: WatchDeps) {
    this.#deps = deps;
  }

  /**
   * Another client may have changed or deleted the result, so use only what never changes.
   * @param id docker's whole id
   */
  findLastSeen = (id: string): Container | undefined => this.#known.get(fromDockerId("sb", id));

  /** Runs a request's creation of a container. Its event follows before the response. */
  async create(work: () => Promise<Container>): Promise<Container> {
    const changed = new Set<string>();
    this.#creations.add(changed);
    const container = await work().finally(() => this.#creations.delete(changed));
    const { sandbox_id } = container.sandbox;
    if (changed.has(sandbox_id)) await this.refresh(sandbox_id);
    else await this.#lock.run(sandbox_id, () => this.#takeResponse(container));
    this.#held.get(sandbox_id)?.();
    return container;
  }

  /** Runs a request's change of a container. Its events and ports follow before the response. */
  change(container: Container, work: () => Promise<unknown>): Promise<void> {
    return this.changeTo(container, () => work().then(() => undefined));
  }

  /** Like `change`, for work that may return the changed container, which saves a request. */
  async changeTo(
    { sandbox: { sandbox_id } }: Container,
    work: () => Promise<Container | undefined>,
  ): Promise<void> {
    let changed: Container | undefined;
    try {
      await this.#lock.run(sandbox_id, async () => {
        changed = await work();
        if (changed !== undefined) await this.#takeResponse(changed);
      });
    } finally {
      if (changed === undefined) await this.refresh(sandbox_id);
    }
  }

  /** Publishes the events up to the state with which a wait has ended. */
  async noteEnd(sandbox: SandboxInfo): Promise<void> {
    const { sandbox_id } = sandbox;
    const isDone = await this.#lock.run(sandbox_id, async () => {
      const known = this.#known.get(sandbox_id);
      if (known === undefined) return sandbox.status === "DELETED";
      if (sandbox.status === "DELETED") {
        this.#deleted.add(sandbox_id);
        await this.#enter({ ...known, sandbox });
      } else if (isEndOfRun(known.sandbox, sandbox))
        await this.#takeResponse({ ...known, sandbox });
      else return toStateKey(known.sandbox) === toStateKey(sandbox);
      return true;
    });
    if (!isDone) await this.refresh(sandbox_id);
  }

  /**
   * Asks the sandbox's node, because gossip may be behind a request of this process. Callers share
   * a refresh that has not begun yet.
   */
  refresh(sandboxId: string): Promise<void> {
    for (const changed of this.#creations) changed.add(sandboxId);
    const queued = this.#queued.get(sandboxId);
    if (queued !== undefined) return queued.done;
    // Set first, because a free lock runs the refresh at once.
    const entry = { done: Promise.resolve() };
    this.#queued.set(sandboxId, entry);
    return (entry.done = this.#queueRefresh(sandboxId));
  }

  #queueRefresh(sandboxId: string): Promise<void> {
    const { client, containers } = this.#deps;
    const compare = async (): Promise<void> => {
      this.#queued.delete(sandboxId);
      this.#expected.delete(sandboxId);
      const before = this.#known.get(sandboxId);
      const now = await containers.find(sandboxId);
      if (now !== undefined) return this.#enter(now);
      if (before === undefined) return;
      const ended = await client
        .call("GET /v1/sandboxes/{id}", { params: before.params, query: { all: true } })
        .catch(() => before.sandbox);
      await this.#enter({ ...before, sandbox: { ...ended, status: "DELETED" } });
    };
    return this.#lock
      .run(sandboxId, compare)
      .catch((error: unknown) => this.#onFailure(sandboxId, error));
  }

  #onFailure(sandboxId: string, error: unknown): void {
    if (isAppError(error, "peer_unreachable")) this.#refreshLater(sandboxId);
    else if (!isAppError(error, "forbidden")) this.#warn(error);
  }

  /** Makes it the known state. The caller holds the sandbox's lock. */
  async #enter(now: Container): Promise<void> {
    const { events, folders, ports } = this.#deps;
    const { sandbox_id, status } = now.sandbox;
    const before = this.#known.get(sandbox_id);
    if (status === "DELETED") {
      this.#known.delete(sandbox_id);
      this.#expected.delete(sandbox_id);
    } else this.#known.set(sandbox_id, now);
    events.publishChanges(before, now);
    if (status === "DELETED") void this.#publishDeletedVolumes(now);
    if (status === "STOPPED" || status === "DELETED") folders.close(sandbox_id);
    else folders.open(now);
    if (!isMainRunning(now.sandbox)) return ports.close(sandbox_id);
    await ports.open(now).catch((error: unknown) => this.#onFailure(sandbox_id, error));
  }

  /** The daemon deletes anonymous volumes after their sandbox, and has no event for volumes. */
  async #publishDeletedVolumes({ sandbox: { mounts = [] } }: Container): Promise<void> {
    const { io, client, events } = this.#deps;
    const names = new Set(mounts.flatMap(({ name, anonymous }) => (anonymous ? name : [])));
    for (const pauseMs of VOLUME_CHECK_PAUSES_MS) {
      if (names.size === 0) return;
      await io.clock.sleep(pauseMs);
      for (const name of names)
        await client
          .call("GET /v1/volumes/{name}", { params: { name } })
          .catch((error: unknown) => {
            if (!isAppError(error, "volume_not_found")) return;
            names.delete(name);
            const isPublished = events.history.some(
              ({ id, action }) => id === name && action === "destroy",
            );
            if (!isPublished) events.publishVolume("destroy", name);
          });
    }
  }

  #takeResponse(now: Container): Promise<void> {
    const { sandbox_id } = now.sandbox;
    const keys = this.#expected.get(sandbox_id) ?? new Set();
    this.#expected.set(sandbox_id, keys.add(toStateKey(now.sandbox)));
    return this.#enter(now);
  }

  /** @returns false if only the sandbox's node can tell what has changed */
  async #takeEvent(sandboxId: string, sandbox: SandboxInfo): Promise<boolean> {
    if (this.#deleted.has(sandboxId)) return true;
    if (this.#expected.get(sandboxId)?.delete(toStateKey(sandbox)) === true) return true;
    const known = this.#known.get(sandboxId);
    if (known === undefined || !isEndOfRun(known.sandbox, sandbox)) return false;
    this.#expected.delete(sandboxId);
    // The event of another node's sandbox has only some fields.
    const { name, status, main, end } = sandbox;
    await this.#enter({ ...known, sandbox: { ...known.sandbox, status, main, end } });
    return name === known.sandbox.name;
  }

  /** @returns as `#takeEvent` */
  async #takeDeletion(sandboxId: string, end: SandboxEnd | undefined): Promise<boolean> {
    for (const changed of this.#creations) changed.add(sandboxId);
    this.#deleted.delete(sandboxId);
    const known = this.#known.get(sandboxId);
    if (known === undefined) return true;
    if (known.sandbox.status !== "STOPPED" || known.sandbox.end?.at !== end?.at) return false;
    await this.#enter({ ...known, sandbox: { ...known.sandbox, status: "DELETED" } });
    return true;
  }

  #onEvent({ subject: id = "", data = {} }: Partial<ChangeEvent>): void {
    const sandbox = data as SandboxInfo;
    const handle = async (): Promise<void> => {
      const isDone = await this.#lock.run(id, () =>
        data["deleted"] === true
          ? this.#takeDeletion(id, sandbox.end)
          : this.#takeEvent(id, sandbox),
      );
      if (isDone) return;
      await this.refresh(id);
      // The end of a wait may have added the id meanwhile, and no further event would remove it.
      if (data["deleted"] === true) this.#deleted.delete(id);
    };
    // Only a new sandbox has this status in an event, and another event follows.
    if (sandbox.status === "STARTING") return;
    const release = this.#held.get(id);
    release?.();
    if (this.#known.has(id) || data["deleted"] === true) return void handle();
    if (sandbox.main === undefined || readOwner(sandbox)?.client !== OWNER.client) return;
    if (release !== undefined || this.#creations.size === 0 || sandbox.main.pending !== true)
      return void handle();
    const timer = this.#deps.io.clock.after(MAX_HOLD_MS, () => this.#held.get(id)?.());
    this.#held.set(id, () => {
      timer.cancel();
      this.#held.delete(id);
      void handle();
    });
  }

  /** A node that returns sends no event about an unchanged container, whose ports must open. */
  #refreshLater(sandboxId: string): void {
    if (this.#retries.has(sandboxId)) return;
    this.#retries.add(sandboxId);
    this.#deps.io.clock.after(UNREACHABLE_RETRY_MS, () => {
      this.#retries.delete(sandboxId);
      void this.refresh(sandboxId);
    });
  }

  /** Resolves when the ports of running containers listen again. */
  async start(): Promise<void> {
    for (const container of await this.#deps.containers.list()) {
      this.#known.set(container.sandbox.sandbox_id, container);
      if (!isMainRunning(container.sandbox)) continue;
      try {
        this.#deps.signatures.assertServable(container);
        await this.#deps.ports.open(container);
      } catch (error) {
        this.#warn(error);
      }
    }
    void this.#follow();
  }

  #warn = (error: unknown): void => this.#deps.io.err(`warning: ${errorText(error)}\n`);

  async #follow(): Promise<void> {
    const { io, client, containers } = this.#deps;
    const onEvent = ({ data }: { data: string }) =>
      this.#onEvent(JSON.parse(data) as Partial<ChangeEvent>);
    for (let failures = 1; !io.interrupted.aborted; failures++) {
      let response: IncomingMessage | undefined;
      try {
        response = await client.stream("GET /v1/events", { query: { types: "sandbox" } });
        this.#deleted.clear();
        const listed = new Map(
          (await containers.list()).map(({ sandbox }) => [sandbox.sandbox_id, sandbox]),
        );
        for (const id of new Set([...this.#known.keys(), ...listed.keys()])) {
          if (listed.get(id)?.unreachable === true) this.#refreshLater(id);
          else await this.refresh(id);
        }
        failures = 1;
        const parser = createParser({ onEvent });
        for await (const text of response.setEncoding("utf8")) parser.feed(text as string);
      } catch (error) {
        response?.destroy();
        if (failures === 2) this.#warn(error);
      }
      await io.clock.sleep(backoffMs({ firstMs: 250, maxMs: 5_000 }, failures));
    }
  }
}
