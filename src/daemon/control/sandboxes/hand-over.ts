/** The steps by which a sandbox leaves this node or joins it. control/migration decides on them. */
import {
  AppError,
  errorText,
  sandboxKeys,
  timestampNow,
  toGuestSpec,
  type Clock,
  type DriverSandbox,
  type DriverVolume,
  type KeyedLock,
  type LocalWrite,
  type Log,
  type RuntimeDriver,
  type SandboxInfo,
  type SandboxRequest,
} from "../../../domain/index.ts";
import { saveBytes, type Space } from "../disk/space.ts";
import { isAsleep, paused, running, stopped, toStaleCopy } from "./observed-state.ts";
import type { SandboxDisks } from "./sandbox-disks.ts";
import type { SandboxLifecycle } from "./sandbox-lifecycle.ts";
import { networkFacts } from "./sandbox-network.ts";
import type { SandboxRows } from "./sandbox-rows.ts";
import type { SandboxSleep } from "./sandbox-sleep.ts";
import type { SandboxMeter } from "./sandbox-stats.ts";
import type { StoredTokens } from "./sandbox-tokens.ts";

/** Everything that a node's catalog has about a sandbox. */
export interface SandboxRow {
  readonly info: SandboxInfo;
  readonly spec: SandboxRequest;
  readonly tokens?: StoredTokens | undefined;
}

export interface HandOverDeps {
  readonly rows: SandboxRows;
  readonly queue: KeyedLock;
  readonly lifecycle: Pick<SandboxLifecycle, "follow">;
  readonly disks: Pick<SandboxDisks, "measure">;
  readonly sleep: Pick<SandboxSleep, "adopt">;
  readonly meter: Pick<SandboxMeter, "forget">;
  /** Ids and names that no new sandbox may take. */
  readonly starts: Set<string>;
  readonly driver: RuntimeDriver;
  readonly space: Pick<Space, "reserve">;
  readonly isolateGuests: boolean;
  readonly clock: Clock;
  readonly log: Log;
  readonly beforeProcessEnds: (sandboxId: string) => Promise<void>;
}

export const hasProcess = (info: SandboxInfo): boolean =>
  info.status === "RUNNING" && !isAsleep(info);

export class SandboxHandOver {
  /** Ids of sandboxes whose folder may be here without a row, because a move is not settled. */
  readonly unsettled = new Set<string>();
  readonly durability: SandboxRows["durability"];
  readonly #deps: HandOverDeps;

  constructor(deps: HandOverDeps) {
    this.#deps = deps;
    this.durability = deps.rows.durability;
  }

  /** Keeps all other operations from the sandbox. The steps below need this lock. */
  lock<T>(sandboxId: string, work: () => Promise<T>): Promise<T> {
    return this.#deps.queue.run(sandboxId, work, { operation: "move" });
  }

  /** @throws AppError sandbox_not_found, wrong_status, sandbox_unavailable */
  read(idOrName: string): SandboxRow {
    const { rows } = this.#deps;
    const id = rows.resolveId(idOrName);
    const [info = rows.find(id)] = rows.current([id]);
    if (info.status === "STARTING") {
      throw new AppError("wrong_status", `sandbox ${id} is STARTING: move it when it runs`);
    }
    if (info.delete_when === "detached") {
      const why = "it ends with its client's connection, which a move would cut";
      throw new AppError("wrong_status", `sandbox ${id} cannot be moved: ${why}`);
    }
    const spec = rows.specs.get(id);
    if (spec !== undefined && info.note === undefined) {
      return { info, spec, tokens: rows.storedTokens(id) };
    }
    const why = info.note ?? "the request that started it is lost";
    throw new AppError("sandbox_unavailable", `sandbox ${id} cannot be moved now: ${why}`);
  }

  /** Pauses the guest without a change of the sandbox's status. After a failure it runs on. */
  async suspend({ info, spec }: SandboxRow, signal: AbortSignal): Promise<void> {
    const { driver, space } = this.#deps;
    const bytes = await saveBytes(driver, info.sandbox_id, toGuestSpec(spec));
    const reservation = await space.reserve(bytes, "snapshot");
    try {
      await this.#deps.beforeProcessEnds(info.sandbox_id);
      await driver.pause({ sandboxId: info.sandbox_id }, { signal });
    } finally {
      reservation.release();
    }
  }

  /** @throws AppError as `RuntimeDriver.resume`, also if `beforeRun` fails */
  resume(
    { info, spec }: SandboxRow,
    options: { signal: AbortSignal; beforeRun?: () => Promise<void> },
  ): Promise<DriverSandbox> {
    const guest = toGuestSpec(spec, this.#deps.isolateGuests);
    return this.#deps.driver.resume({ sandboxId: info.sandbox_id, guest }, options);
  }

  /** Shows users why a sandbox cannot be used. */
  async note(sandboxId: string, note: string): Promise<void> {
    const info = this.#deps.rows.known.get(sandboxId);
    if (info !== undefined && info.note !== note) await this.#deps.rows.see({ ...info, note });
  }

  /** Continues a sandbox whose move has failed, with the end that it had. */
  async keep(row: SandboxRow, signal: AbortSignal): Promise<void> {
    const { rows, lifecycle } = this.#deps;
    const { sandbox_id: id } = row.info;
    const now = rows.known.get(id);
    if (now === undefined) return;
    const { note: _note, ...plain } = now;
    // A guest that has ended meanwhile stays STOPPED.
    const isWanted = hasProcess(row.info) && now.status !== "STOPPED";
    await rows.see(isWanted ? await this.#run(row, signal) : plain);
    lifecycle.follow(id);
  }

  /** Removes a sandbox that another node owns now. May be repeated. */
  async release(sandboxId: string, movedTo: string): Promise<void> {
    const { rows, lifecycle, meter } = this.#deps;
    if (rows.known.has(sandboxId)) await rows.forgetMoved(sandboxId, movedTo);
    meter.forget(sandboxId);
    lifecycle.follow(sandboxId);
  }

  /**
   * Keeps the id and the name of an arriving sandbox free, and its template from being deleted.
   * @returns a function that ends this
   * @throws AppError sandbox_already_exists
   */
  expect(info: SandboxInfo): () => void {
    const { rows, starts } = this.#deps;
    const keys = sandboxKeys(info);
    const isTaken = (key: string) =>
      starts.has(key) || this.unsettled.has(key) || rows.known.has(rows.resolveId(key));
    const taken = keys.find(isTaken);
    if (taken !== undefined) {
      throw new AppError("sandbox_already_exists", `sandbox ${taken} already exists`);
    }
    for (const key of keys) starts.add(key);
    this.unsettled.add(info.sandbox_id);
    rows.arriving.set(info.sandbox_id, info);
    return () => {
      for (const key of keys) starts.delete(key);
      this.unsettled.delete(info.sandbox_id);
      rows.arriving.delete(info.sandbox_id);
    };
  }

  /** Call this after `expect`. @throws AppError snapshot_not_found, snapshot_deleting */
  protectTemplate = (info: SandboxInfo): Promise<void> => this.#deps.rows.protectArriving(info);

  /** Keeps the template of a checkpoint. @throws AppError snapshot_not_found, snapshot_deleting */
  protectCopy = (recordId: string, info: SandboxInfo): Promise<void> =>
    this.#deps.rows.protectCopied(recordId, info);

  /** Like `protectCopy`, for a checkpoint that has its ref from an earlier run. */
  noteCopy = (recordId: string, info: SandboxInfo): void =>
    void this.#deps.rows.copied.set(recordId, info);

  async releaseCopy(recordId: string): Promise<void> {
    if (this.#deps.rows.copied.delete(recordId)) await this.#deps.rows.compareRefs();
  }

  /**
   * Ends the guest of a sandbox that another node has taken over, and gives what it has to a new
   * paused or stopped sandbox, which nothing resumes or ends by itself. `release` must follow. May
   * be repeated.
   */
  async setAside(
    sandboxId: string,
    names: Pick<SandboxInfo, "sandbox_id" | "name" | "volumes">,
    volumes: readonly DriverVolume[],
    signal: AbortSignal,
  ): Promise<void> {
    const { rows, driver, clock, log } = this.#deps;
    const [info, spec] = [rows.find(sandboxId), rows.specs.get(sandboxId)];
    if (spec !== undefined && hasProcess(info)) {
      await this.suspend({ info, spec }, signal).catch((error: unknown) => {
        signal.throwIfAborted();
        log.warn("only the disk of an outdated copy is kept", {
          sandbox_id: sandboxId,
          err: error,
        });
      });
    }
    await driver.moves?.rename(sandboxId, names.sandbox_id, volumes);
    if (rows.known.has(names.sandbox_id)) return;
    const isPaused = (await driver.paused()).some((one) => one.sandboxId === names.sandbox_id);
    const at = timestampNow(clock);
    const copy = { ...toStaleCopy(info, at), ...names };
    const end = { reason: "node_lost", detail: "another node has taken it over", at } as const;
    const aside = isPaused ? paused(copy, at) : stopped(copy, end);
    await (spec === undefined ? rows.store(aside) : rows.adopt({ info: aside, spec }, []));
    await this.#deps.disks.measure(aside);
  }

  /**
   * Makes an imported sandbox one of this node. Resumes it if it ran before, unless `resumed` says
   * that it runs already.
   * @param options.local rows to write in the same batch
   * @throws AppError catalog_degraded; the call may be repeated
   */
  async adopt(
    row: SandboxRow,
    options: {
      readonly resumed: DriverSandbox | undefined;
      readonly local: readonly LocalWrite[];
      readonly signal: AbortSignal;
    },
  ): Promise<SandboxInfo> {
    const { rows, lifecycle, disks, sleep } = this.#deps;
    const { resumed, local, signal } = options;
    const { warning: _warning, pid: _pid, ...rest } = row.info;
    const here = { ...rest, ...networkFacts(row.spec, this.#deps) };
    let info: SandboxInfo = isAsleep(here) ? here : { ...here, ports: {} };
    if (resumed !== undefined) info = running(here, resumed);
    else if (hasProcess(here)) info = await this.#run({ ...row, info }, signal);
    await rows.adopt({ ...row, info }, local);
    if (isAsleep(info)) await sleep.adopt(info);
    lifecycle.follow(info.sandbox_id);
    if (!hasProcess(info)) await disks.measure(info);
    return info;
  }

  /** Finds or resumes the guest. A guest that cannot be resumed stays paused. */
  async #run(row: SandboxRow, signal: AbortSignal): Promise<SandboxInfo> {
    const { driver, clock, log } = this.#deps;
    const { sandbox_id } = row.info;
    const live = (await driver.list()).find(({ sandboxId }) => sandboxId === sandbox_id);
    try {
      return running(row.info, live ?? (await this.resume(row, { signal })));
    } catch (error) {
      signal.throwIfAborted();
      log.error("the sandbox stays paused after its move", { sandbox_id, why: errorText(error) });
      return paused(row.info, timestampNow(clock));
    }
  }
}
