/**
 * Follows the containers of the cluster. Their changes become events, and open ports and folders.
 */
import type { IncomingMessage } from "node:http";
import { createParser } from "eventsource-parser";
import {
  type ChangeEvent,
  KeyedLock,
  type NetworkRecord,
  type SandboxInfo,
  backoffMs,
  errorText,
  findMainEnd,
  isAppError,
  isMainRunning,
  toExitCode,
} from "../../domain/index.ts";
import type { Client } from "../api/client.ts";
import type { CliIo } from "../api/io.ts";
import { plain } from "../api/plain-text.ts";
import { type Container, Containers } from "./containers.ts";
import { listUserNetworks } from "./default-bridge.ts";
import { ignoreErrors } from "./errors.ts";
import { toDockerId } from "./ids.ts";
import { PublishedPorts } from "./published-ports.ts";
import { ServedFolders } from "./served-folders.ts";
import type { Signatures } from "./signatures.ts";

const MAX_EVENTS_KEPT = 1_000;
const UNREACHABLE_RETRY_MS = 5_000;

export interface EngineEvent {
  readonly type: "container" | "network";
  readonly action: string;
  readonly id: string;
  readonly attributes: Readonly<Record<string, string>>;
  readonly atMs: number;
}

interface WatchDeps {
  readonly io: CliIo;
  readonly client: Client;
  readonly containers: Containers;
  readonly folders: ServedFolders;
  readonly ports: PublishedPorts;
  readonly signatures: Signatures;
}

/** One comparison may find several changes. */
function listActions(before: SandboxInfo | undefined, now: SandboxInfo): string[] {
  const hasStarted =
    now.main?.pending !== true && now.main?.started_at !== before?.main?.started_at;
  const hasDied = findMainEnd(now)?.at !== (before && findMainEnd(before)?.at);
  const health = now.main?.health ?? "starting";
  return [
    before === undefined && "create",
    hasDied && isMainRunning(now) && "die",
    hasStarted && "start",
    before !== undefined && before.name !== now.name && "rename",
    before?.status !== "PAUSED" && now.status === "PAUSED" && "pause",
    before?.status === "PAUSED" && now.status === "RUNNING" && "unpause",
    health !== "starting" && health !== before?.main?.health && `health_status: ${health}`,
    hasDied && now.end?.reason === "out_of_memory" && "oom",
    hasDied && !isMainRunning(now) && "die",
    now.status === "DELETED" && "destroy",
  ].filter((action) => action !== false);
}

type NamedNetwork = Pick<NetworkRecord, "network_id" | "name">;

function listNetworks({ config, stored }: Container): NamedNetwork[] {
  const networks = listUserNetworks(stored);
  const mode = config.HostConfig.NetworkMode?.replace(/^default$/, "") || "bridge";
  return ["bridge", "none"].includes(mode)
    ? [{ network_id: mode, name: mode }, ...networks]
    : networks;
}

export class ContainerWatch {
  /** Oldest first. */
  readonly history: EngineEvent[] = [];
  readonly #deps: WatchDeps;
  readonly #known = new Map<string, Container>();
  readonly #listeners = new Set<(event: EngineEvent) => void>();
  /** Sandboxes whose next refresh is planned. */
  readonly #retries = new Set<string>();
  /** By sandbox: the refresh that has not begun yet. */
  readonly #queued = new Map<string, { done: Promise<void> }>();
  readonly #lock = new KeyedLock();

  constructor(deps: WatchDeps) {
    this.#deps = deps;
  }

  subscribe(signal: AbortSignal, listener: (event: EngineEvent) => void): void {
    if (signal.aborted) return;
    this.#listeners.add(listener);
    signal.addEventListener("abort", () => this.#listeners.delete(listener), { once: true });
  }

  /** Runs a request's change of a container. Its events and ports follow before the response. */
  change<T>({ sandbox: { sandbox_id } }: Container, work: () => Promise<T>): Promise<T> {
    return this.#lock.run(sandbox_id, work).finally(() => this.refresh(sandbox_id));
  }

  /**
   * Asks the sandbox's node, because gossip may be behind a request of this process. Callers share
   * a refresh that has not begun yet.
   */
  refresh(sandboxId: string): Promise<void> {
    const queued = this.#queued.get(sandboxId);
    if (queued !== undefined) return queued.done;
    // Set first, because a free lock runs the refresh at once.
    const entry = { done: Promise.resolve() };
    this.#queued.set(sandboxId, entry);
    return (entry.done = this.#queueRefresh(sandboxId));
  }

  #queueRefresh(sandboxId: string): Promise<void> {
    const { client, containers, folders, ports } = this.#deps;
    const compare = async (): Promise<void> => {
      this.#queued.delete(sandboxId);
      const before = this.#known.get(sandboxId);
      let now = await containers.find(sandboxId);
      if (now === undefined) {
        if (before === undefined) return;
        const ended = await client
          .call("GET /v1/sandboxes/{id}", { params: before.params, query: { all: true } })
          .catch(() => before.sandbox);
        now = { ...before, sandbox: { ...ended, status: "DELETED" } };
        this.#known.delete(sandboxId);
      } else this.#known.set(sandboxId, now);
      this.#publishChanges(before, now);
      if (["STOPPED", "DELETED"].includes(now.sandbox.status)) folders.close(sandboxId);
      else folders.open(now);
      if (isMainRunning(now.sandbox)) await ports.open(now);
      else ports.close(sandboxId);
    };
    return this.#lock
      .run(sandboxId, compare)
      .catch(ignoreErrors("forbidden"))
      .catch((error: unknown) => {
        if (isAppError(error, "peer_unreachable")) this.#refreshLater(sandboxId);
        else this.#warn(error);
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

  #warn = (error: unknown): void => this.#deps.io.err(`warning: ${plain(errorText(error))}\n`);

  publishNetwork(action: string, { network_id, name }: NamedNetwork, container?: Container): void {
    const attributes = { ...(container && { container: container.id }), name, type: "bridge" };
    this.#publish({ type: "network", action, id: toDockerId(network_id), attributes });
  }

  /** For docker, a container is connected to its networks only while it runs. */
  #publishChanges(before: Container | undefined, now: Container): void {
    let connected = before && isMainRunning(before.sandbox) ? listNetworks(before) : [];
    const connect = (wanted: NamedNetwork[]): void => {
      const isNotIn = (all: NamedNetwork[]) => (one: NamedNetwork) =>
        all.every(({ network_id }) => network_id !== one.network_id);
      for (const one of connected.filter(isNotIn(wanted)))
        this.publishNetwork("disconnect", one, now);
      for (const one of wanted.filter(isNotIn(connected))) this.publishNetwork("connect", one, now);
      connected = wanted;
    };
    for (const action of listActions(before?.sandbox, now.sandbox)) {
      if (action === "start") connect(listNetworks(now));
      if (action === "die") connect([]);
      this.#publishContainer(action, now);
    }
    connect(isMainRunning(now.sandbox) ? listNetworks(now) : []);
  }

  #publishContainer(action: string, { id, name, labels, config, sandbox }: Container): void {
    const attributes = {
      ...labels,
      name,
      image: config.Image,
      ...(action === "die" && { exitCode: String(toExitCode(findMainEnd(sandbox))) }),
    };
    this.#publish({ type: "container", action, id, attributes });
  }

  #publish(fields: Omit<EngineEvent, "atMs">): void {
    const event = { ...fields, atMs: this.#deps.io.clock.now() };
    if (this.history.push(event) > MAX_EVENTS_KEPT) this.history.shift();
    for (const listener of this.#listeners) listener(event);
  }

  async #follow(): Promise<void> {
    const { io, client, containers } = this.#deps;
    const onEvent = (message: { data: string }): void => {
      const { subject = "", data } = JSON.parse(message.data) as Partial<ChangeEvent>;
      if (this.#known.has(subject) || data?.["main"] !== undefined) void this.refresh(subject);
    };
    for (let failures = 1; !io.interrupted.aborted; failures++) {
      let response: IncomingMessage | undefined;
      try {
        response = await client.stream("GET /v1/events", { query: { types: "sandbox" } });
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
