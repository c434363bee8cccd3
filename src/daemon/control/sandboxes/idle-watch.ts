/**
 * Watches running sandboxes for idleness: those that may sleep, and all of them while memory is
 * low. Has no timer while there are none.
 */
import {
  Idleness,
  type Clock,
  type KeyedLock,
  type Log,
  type RuntimeDriver,
  type SandboxInfo,
} from "../../../domain/index.ts";
import type { SandboxRows } from "./sandbox-rows.ts";

export interface IdleWatchDeps {
  readonly rows: Pick<SandboxRows, "known">;
  readonly queue: Pick<KeyedLock, "isBusy">;
  readonly driver: Pick<RuntimeDriver, "sleep" | "measure">;
  readonly clock: Clock;
  readonly log: Log;
  /** Called after each reading of a sandbox that has been idle for its `sleep_after_s`. */
  readonly onDue: (sandboxId: string) => void;
}

export interface IdleSandbox {
  readonly sandboxId: string;
  readonly idleMs: number;
  /** Memory that ends with its process. */
  readonly bytes: number;
}

interface Watched {
  readonly pid: number | undefined;
  readonly idleness: Idleness;
  /** Measured once in each idle period, because that is costly. */
  bytes?: number | undefined;
  hasDroppedCaches?: boolean;
  isReading?: boolean;
}

const TICK_MS = 1_000;
const MAX_PERIOD_MS = 5_000;
/** A sandbox that was used within this time is not put to sleep for the sake of another one. */
export const MIN_IDLE_MS = 2_000;
/** A guest needs its cache between the commands of one task. */
const DROP_CACHES_AFTER_MS = 10_000;
/** A guest with less memory of its own has little in its cache that it does not share. */
const MIN_DROP_BYTES = 64 * 1_048_576;
/** The most processor time that dropping the cache and reporting its pages takes, emulated. */
const DROP_CPU_MS = 10_000;

const maySleep = ({ sleep_after_s = 0 }: SandboxInfo): boolean => sleep_after_s > 0;

const periodMs = ({ sleep_after_s = 0 }: SandboxInfo): number =>
  Math.min(MAX_PERIOD_MS, (sleep_after_s * 1_000) / 4 || MAX_PERIOD_MS);

export class IdleWatch {
  readonly #deps: IdleWatchDeps;
  readonly #watched = new Map<string, Watched>();
  #isMemoryLow = false;
  #timer: { cancel(): void } | undefined;
  #isClosed = false;

  constructor(deps: IdleWatchDeps) {
    this.#deps = deps;
  }

  /** Call this for each new state of a sandbox. */
  follow(sandboxId: string): void {
    const info = this.#deps.rows.known.get(sandboxId);
    if (info !== undefined && this.#isWanted(info)) this.#schedule();
  }

  /** While memory is low, idle guests drop their file caches. */
  setMemoryLow(isLow: boolean): void {
    this.#isMemoryLow = isLow;
    if (isLow) this.#schedule();
  }

  noteUse(sandboxId: string): void {
    this.#watched.get(sandboxId)?.idleness.noteUse(this.#deps.clock.monotonic());
  }

  /** Lists the sandboxes that could sleep now, the longest idle first. */
  listIdle(): IdleSandbox[] {
    const { rows, queue } = this.#deps;
    const found: IdleSandbox[] = [];
    for (const [sandboxId, { pid, idleness, bytes }] of this.#watched) {
      const info = rows.known.get(sandboxId);
      if (info === undefined || !maySleep(info) || !this.#isWanted(info) || info.pid !== pid)
        continue;
      if (idleness.idleMs < MIN_IDLE_MS || bytes === undefined || queue.isBusy(sandboxId)) continue;
      found.push({ sandboxId, idleMs: idleness.idleMs, bytes });
    }
    return found.sort((a, b) => b.idleMs - a.idleMs);
  }

  /** Takes a reading now, and returns how long the sandbox has been idle. */
  async readIdleMs(sandboxId: string): Promise<number> {
    const { driver, clock } = this.#deps;
    const watched = this.#watched.get(sandboxId);
    if (watched === undefined) return 0;
    const reading = await driver.sleep?.activity(sandboxId).catch(() => undefined);
    watched.idleness.read(clock.monotonic(), reading);
    if (watched.idleness.idleMs >= MIN_IDLE_MS) return watched.idleness.idleMs;
    watched.bytes = undefined;
    watched.hasDroppedCaches = false;
    return watched.idleness.idleMs;
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }

  #isWanted(info: SandboxInfo): boolean {
    const isAwake = info.status === "RUNNING" && info.asleep_since === undefined;
    return isAwake && info.note === undefined && (this.#isMemoryLow || maySleep(info));
  }

  #schedule(): void {
    if (this.#isClosed || this.#deps.driver.sleep === undefined) return;
    this.#timer ??= this.#deps.clock.after(TICK_MS, () => {
      this.#timer = undefined;
      this.#tick();
    });
  }

  #tick(): void {
    const { rows, queue, clock, log } = this.#deps;
    const now = clock.monotonic();
    for (const [id, { pid }] of this.#watched) {
      const info = rows.known.get(id);
      if (info === undefined || !this.#isWanted(info) || info.pid !== pid) this.#watched.delete(id);
    }
    for (const [id, info] of rows.known) {
      if (!this.#isWanted(info)) continue;
      const watched = this.#watched.get(id) ?? { pid: info.pid, idleness: new Idleness(now) };
      this.#watched.set(id, watched);
      const isDue = now - watched.idleness.readAt > periodMs(info) - TICK_MS / 2;
      if (!isDue || watched.isReading === true || queue.isBusy(id)) continue;
      watched.isReading = true;
      void this.#check(info, watched)
        .catch((err: unknown) => log.debug("a guest could not be read", { sandbox_id: id, err }))
        .finally(() => (watched.isReading = false));
    }
    if (this.#watched.size > 0) this.#schedule();
  }

  async #check(info: SandboxInfo, watched: Watched): Promise<void> {
    const { driver, log, onDue } = this.#deps;
    const { sandbox_id: id, sleep_after_s = 0 } = info;
    const idleMs = await this.readIdleMs(id);
    if (maySleep(info) && idleMs >= sleep_after_s * 1_000) onDue(id);
    if (idleMs < MIN_IDLE_MS) return;
    watched.bytes ??= (await driver.measure?.(id))?.ownMemoryBytes;
    if (watched.hasDroppedCaches === true) {
      // Its memory shrinks for a while.
      if (this.#isMemoryLow) watched.bytes = (await driver.measure?.(id))?.ownMemoryBytes;
      return;
    }
    const isWorthwhile = idleMs >= DROP_CACHES_AFTER_MS && (watched.bytes ?? 0) >= MIN_DROP_BYTES;
    if (!this.#isMemoryLow || !isWorthwhile) return;
    watched.hasDroppedCaches = true;
    watched.idleness.excuse(DROP_CPU_MS);
    if ((await driver.sleep?.dropCaches(id)) !== true) return;
    log.info("memory is low: an idle guest has dropped its file cache", { sandbox_id: id });
  }
}
