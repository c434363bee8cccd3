/**
 * Puts idle sandboxes to sleep, and wakes them. A sleeping sandbox is RUNNING with `asleep_since`:
 * its timeout runs, and it keeps its share of its project's quota, so that no wake is refused for
 * that. Its row has that field before its state is saved; a daemon that finds the saved state
 * without the field takes the sandbox for paused.
 */
import PQueue from "p-queue";
import {
  AppError,
  errorText,
  timestampNow,
  toGuestSpec,
  type Clock,
  type DriverSleep,
  type KeyedLock,
  type Log,
  type RuntimeDriver,
  type SandboxInfo,
} from "../../../domain/index.ts";
import { saveBytes, type Space } from "../disk/space.ts";
import { IdleWatch, MIN_IDLE_MS } from "./idle-watch.ts";
import type { MemoryAdmission, Reclaimer } from "./memory-admission.ts";
import { asleep, isAsleep, running } from "./observed-state.ts";
import { baseSnapshotId, type SandboxRows } from "./sandbox-rows.ts";

export interface SleepDeps {
  readonly rows: SandboxRows;
  /** Runs the operations on each sandbox one at a time. */
  readonly queue: KeyedLock;
  readonly driver: RuntimeDriver;
  readonly space: Pick<Space, "reserve">;
  readonly memory: Pick<MemoryAdmission, "reserve" | "isLow">;
  readonly isolateGuests: boolean;
  readonly clock: Clock;
  readonly log: Log;
  readonly beforeProcessEnds: (sandboxId: string) => Promise<void>;
  /** Runs work that is aborted and awaited when the daemon stops. */
  readonly during: <T>(work: (signal: AbortSignal) => Promise<T>) => Promise<T>;
  readonly onWoken?: ((milliseconds: number) => void) | undefined;
}

/** Sandboxes that fall asleep at once by their idle time. Nobody waits for them. */
const MAX_FALLING = 2;
/** Delay before a sandbox that could not be saved is tried again. */
const RETRY_MS = 60_000;

interface Attempt {
  readonly abort: AbortController;
  readonly done: Promise<unknown>;
}

export class SandboxSleep implements Reclaimer {
  readonly #deps: SleepDeps;
  readonly #idle: IdleWatch;
  readonly #due = new PQueue({ concurrency: MAX_FALLING });
  /** Ids of the sandboxes in `#due`. */
  readonly #queued = new Set<string>();
  /** Sandboxes that are falling asleep. */
  readonly #falling = new Map<string, Attempt>();
  readonly #failed = new Set<string>();

  constructor(deps: SleepDeps) {
    this.#deps = deps;
    this.#idle = new IdleWatch({ ...deps, onDue: (id) => this.#onDue(id) });
    deps.driver.sleep?.onDemand((id) => this.wake(id));
  }

  /** Call this for each new state of a sandbox. */
  follow = (sandboxId: string): void => this.#idle.follow(sandboxId);

  /** Call this regularly. */
  async checkMemory(): Promise<void> {
    const { driver, memory } = this.#deps;
    if (driver.sleep !== undefined) this.#idle.setMemoryLow(await memory.isLow());
  }

  /** Call this at the start for a sandbox that sleeps. */
  async adopt({ sandbox_id: sandboxId, ports }: SandboxInfo): Promise<void> {
    await this.#deps.driver.sleep?.adopt({ sandboxId, ports });
  }

  /** Keeps a sandbox that is falling asleep awake, so that the next operation need not wait. */
  interrupt(sandboxId: string): void {
    this.#falling.get(sandboxId)?.abort.abort();
  }

  /**
   * Call this before any use of a sandbox. Does nothing for one that does not sleep.
   * @throws AppError sandbox_not_found, no_capacity, restore_failed; it sleeps on then
   */
  async wake(sandboxId: string): Promise<void> {
    const { rows, queue } = this.#deps;
    this.#idle.noteUse(sandboxId);
    this.interrupt(sandboxId);
    if (!this.#falling.has(sandboxId) && !isAsleep(rows.find(sandboxId))) return;
    await queue.run(sandboxId, () => this.wakeLocked(sandboxId));
  }

  /** Like `wake`, for a caller that holds the sandbox's lock. */
  async wakeLocked(sandboxId: string): Promise<void> {
    const { rows, during } = this.#deps;
    this.#idle.noteUse(sandboxId);
    const info = rows.find(sandboxId);
    if (isAsleep(info)) await during((signal) => this.#resume(info, signal));
  }

  async #resume(info: SandboxInfo, signal: AbortSignal): Promise<void> {
    const { rows, driver, memory, clock, isolateGuests, onWoken } = this.#deps;
    const { sandbox_id: sandboxId } = info;
    const spec = rows.specs.get(sandboxId);
    if (spec === undefined) {
      const what = `sandbox ${sandboxId} cannot be woken: the request that started it is lost`;
      throw new AppError("sandbox_unavailable", what);
    }
    const began = clock.monotonic();
    const reservation = await memory.reserve(baseSnapshotId(info));
    let found;
    try {
      await rows.durability.of(info)?.beforeRun(info);
      found = await driver.resume(
        { sandboxId, guest: toGuestSpec(spec, isolateGuests) },
        { signal },
      );
    } catch (error) {
      reservation.release();
      throw error;
    }
    reservation.started();
    // The timings stay those of its start.
    await rows.see(running(info, { ...found, timings: {} }));
    this.follow(sandboxId);
    onWoken?.(clock.monotonic() - began);
  }

  reclaimableBytes(): number {
    return this.#listIdle().reduce((sum, { bytes }) => sum + bytes, 0);
  }

  async reclaim(bytes: number): Promise<boolean> {
    // Sandboxes that are falling asleep free memory, which the caller then measures.
    const under = [...this.#falling.values()].map(({ done }) => done);
    if (this.reclaimableBytes() < bytes) {
      await Promise.allSettled(under);
      return under.length > 0;
    }
    const chosen: Promise<unknown>[] = [];
    for (const one of this.#listIdle()) {
      if (bytes <= 0) break;
      bytes -= one.bytes;
      chosen.push(
        this.#attempt(one.sandboxId, MIN_IDLE_MS).then((isDone) => {
          // Otherwise the caller's next round would choose this sandbox again.
          if (!isDone) this.#idle.noteUse(one.sandboxId);
        }),
      );
    }
    await Promise.all(chosen);
    return true;
  }

  #listIdle = () => this.#idle.listIdle().filter(({ sandboxId }) => !this.#failed.has(sandboxId));

  #onDue(sandboxId: string): void {
    if (this.#queued.has(sandboxId) || this.#failed.has(sandboxId)) return;
    this.#queued.add(sandboxId);
    void this.#due.add(async () => {
      const { sleep_after_s: seconds } = this.#deps.rows.known.get(sandboxId) ?? {};
      const isFree = !this.#deps.queue.isBusy(sandboxId);
      if (seconds !== undefined && isFree) await this.#attempt(sandboxId, seconds * 1_000);
      this.#queued.delete(sandboxId);
    });
  }

  /**
   * Call this only while the sandbox's lock is free: a wake that holds its own lock may wait here.
   * @returns whether the sandbox sleeps; never rejects
   */
  #attempt(sandboxId: string, idleMs: number): Promise<boolean> {
    const { queue, during, driver, clock, log } = this.#deps;
    const abort = new AbortController();
    const work = async (closing: AbortSignal): Promise<boolean> => {
      const signal = AbortSignal.any([abort.signal, closing]);
      try {
        if (driver.sleep === undefined) return false;
        if ((await this.#idle.readIdleMs(sandboxId)) < idleMs) return false;
        return await this.#fallAsleep(sandboxId, driver.sleep, signal);
      } catch (error) {
        if (signal.aborted) return false;
        const fields = { sandbox_id: sandboxId, reason: errorText(error) };
        log.warn("an idle sandbox could not be put to sleep, and runs on", fields);
        this.#failed.add(sandboxId);
        clock.after(RETRY_MS, () => void this.#failed.delete(sandboxId));
        return false;
      }
    };
    const done = queue
      .run(sandboxId, () => during(work).finally(() => this.#falling.delete(sandboxId)))
      .catch(() => false);
    this.#falling.set(sandboxId, { abort, done });
    return done;
  }

  async #fallAsleep(sandboxId: string, sleep: DriverSleep, signal: AbortSignal): Promise<boolean> {
    const { rows, driver, space, clock, log, beforeProcessEnds } = this.#deps;
    const info = rows.find(sandboxId);
    const spec = rows.specs.get(sandboxId);
    if (info.status !== "RUNNING" || isAsleep(info) || spec === undefined) return false;
    signal.throwIfAborted();
    const bytes = await saveBytes(driver, sandboxId, toGuestSpec(spec));
    const reservation = await space.reserve(bytes, "snapshot");
    try {
      await rows.announceSleep(sandboxId, timestampNow(clock));
      await beforeProcessEnds(sandboxId);
      if (!(await sleep.begin(sandboxId, { signal }))) return false;
      await rows.see(asleep(rows.find(sandboxId), timestampNow(clock)));
      log.debug("the sandbox sleeps", { sandbox_id: sandboxId });
      return true;
    } finally {
      reservation.release();
      await rows.endAnnouncement(sandboxId);
    }
  }

  close(): void {
    this.#idle.close();
    this.#due.clear();
  }
}
