/**
 * The connections to the agents of running sandboxes. Those of sandboxes that an earlier daemon has
 * started are made when they are needed.
 */
import { join } from "node:path";
import {
  AppError,
  isAppError,
  type Clock,
  type GuestAccess,
  type LogPart,
  type Random,
} from "../../../domain/index.ts";
import { hasLink } from "../guest/guest-agent.ts";
import { CommandLog, readCommandLog } from "../agent/command-log.ts";
import { GuestLink } from "../agent/agent-connection.ts";
import { LinkedGuest } from "../agent/agent-client.ts";
import { reachAgent } from "../qemu/agent-channel.ts";
import { VM_FILES } from "../qemu/command.ts";
import type { Linked } from "./initialization.ts";
import { Qmp } from "../qemu/qmp.ts";
import { readVmRecord } from "./vm-folder.ts";

/** A guest on a busy host may need this long to answer a new host. */
const ANSWER_MS = 20_000;

export interface LinkDeps {
  readonly clock: Clock;
  readonly random: Random;
  /** Gives the sandbox's control channel, which QEMU serves to one client at a time. */
  readonly withQmp?: <T>(sandboxId: string, use: (qmp: Qmp) => Promise<T>) => Promise<T>;
  /** Called with each new connection. */
  readonly onLinked?: (sandboxId: string, linked: Linked) => void;
}

export class GuestLinks {
  readonly #folder: (sandboxId: string) => string;
  readonly #deps: LinkDeps;
  readonly #links = new Map<string, Promise<Linked>>();
  readonly #guests = new WeakMap<GuestLink, Promise<LinkedGuest>>();

  constructor(folder: (sandboxId: string) => string, deps: LinkDeps) {
    this.#folder = folder;
    this.#deps = deps;
  }

  /** Uses a connection from now on. Absent for a guest without one. */
  set(sandboxId: string, linked: Linked | undefined): void {
    void this.close(sandboxId);
    if (linked === undefined) return;
    this.#links.set(sandboxId, Promise.resolve(linked));
    this.#deps.onLinked?.(sandboxId, linked);
  }

  /** Ends the connection; the guest's processes continue. */
  async close(sandboxId: string): Promise<void> {
    const linked = this.#links.get(sandboxId);
    this.#links.delete(sandboxId);
    const { link, log } = (await linked?.catch(() => undefined)) ?? {};
    link?.close();
    // Waits until everything that has arrived is written.
    await (await log?.catch(() => undefined))?.close();
  }

  async closeAll(): Promise<void> {
    await Promise.all([...this.#links.keys()].map((sandboxId) => this.close(sandboxId)));
  }

  /**
   * @param qmp the sandbox's control channel, if the caller has it: QEMU serves one at a time
   * @throws AppError sandbox_not_found; sandbox_unavailable when its agent does not answer;
   *   driver_unsupported when its guest is from a release without this
   */
  async of(sandboxId: string, qmp?: Qmp): Promise<Linked> {
    const known = await this.#links.get(sandboxId)?.catch(() => undefined);
    if (known?.link.isOpen === true) return known;
    if (known !== undefined) await this.close(sandboxId);
    const opening = this.#links.get(sandboxId) ?? this.#open(sandboxId, qmp);
    this.#links.set(sandboxId, opening);
    opening.catch(() => {
      if (this.#links.get(sandboxId) === opening) this.#links.delete(sandboxId);
    });
    const linked = await opening;
    await this.#within(linked.link.ready, sandboxId);
    return linked;
  }

  /** @throws AppError sandbox_unavailable when the agent has not answered in time */
  #within(ready: Promise<unknown>, sandboxId: string): Promise<unknown> {
    return new Promise((resolve, reject) => {
      const onLate = () =>
        reject(new AppError("sandbox_unavailable", `the agent of ${sandboxId} does not answer`));
      const timer = this.#deps.clock.after(ANSWER_MS, onLate);
      ready.finally(() => timer.cancel()).then(resolve, reject);
    });
  }

  async guest(sandboxId: string): Promise<GuestAccess> {
    const { link } = await this.of(sandboxId);
    const known = this.#guests.get(link);
    if (known !== undefined) return known;
    const guest = LinkedGuest.of(link);
    this.#guests.set(link, guest);
    return guest;
  }

  /** Also works for a sandbox that has ended. */
  async commandLog(
    sandboxId: string,
    { onPart, signal }: { onPart?: (part: LogPart) => void; signal?: AbortSignal } = {},
  ): Promise<LogPart> {
    const linked = await this.of(sandboxId).catch((error: unknown) => {
      if (isAppError(error, "driver_unsupported")) throw error;
      return undefined;
    });
    const log = await linked?.log;
    if (log === undefined) return readCommandLog(this.#folder(sandboxId));
    if (onPart !== undefined) {
      const stop = log.onPart(onPart);
      signal?.addEventListener("abort", stop, { once: true });
    }
    return log.read();
  }

  async #open(sandboxId: string, given?: Qmp): Promise<Linked> {
    const dir = this.#folder(sandboxId);
    const record = await readVmRecord(dir);
    if (record === undefined) {
      throw new AppError("sandbox_not_found", `sandbox ${sandboxId} is not running`);
    }
    const version = record.origin?.versions.agent_version ?? "";
    if (!hasLink(version)) {
      throw new AppError(
        "driver_unsupported",
        `sandbox ${sandboxId} has agent ${version || "of an unknown version"}, which cannot run ` +
          "commands or copy files; make its template again (`tpl redo`) for a newer one",
      );
    }
    const channel = await this.#withQmp(sandboxId, given, (qmp) => reachAgent(qmp, dir));
    const log = await CommandLog.open(dir).catch((cause: unknown) => {
      channel.destroy();
      const what = `the folder of sandbox ${sandboxId} cannot be opened`;
      throw new AppError("sandbox_unavailable", what, { cause });
    });
    const onLog = (position: number, bytes: Buffer) => log.append(position, bytes);
    const { clock, random } = this.#deps;
    const link = new GuestLink(channel, { clock, random, onLog }, log.end);
    void link.closed.then(() => log.close());
    const linked = { link, log: Promise.resolve(log) };
    this.#deps.onLinked?.(sandboxId, linked);
    return linked;
  }

  async #withQmp<T>(
    sandboxId: string,
    given: Qmp | undefined,
    use: (qmp: Qmp) => Promise<T>,
  ): Promise<T> {
    if (given !== undefined) return use(given);
    const { clock, withQmp } = this.#deps;
    if (withQmp !== undefined) return withQmp(sandboxId, use);
    const qmp = await Qmp.open(join(this.#folder(sandboxId), VM_FILES.qmp), clock);
    try {
      return await use(qmp);
    } finally {
      qmp.close();
    }
  }
}
