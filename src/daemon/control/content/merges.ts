/** Has the driver seal, trim and merge the layers of each disk that has changed. */
import {
  AppError,
  SMALL_MERGE_BYTES,
  isAppError,
  isDiskFull,
  withTimeLimit,
  type DriverLayers,
  type FreeingEffort,
  type Quota,
  type WithSpace,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { DiskMeter } from "../disk/meter.ts";
import { withSpace, type Space } from "../disk/space.ts";
import { NOT_YET, WorkQueue } from "../../../system/work/work-queue.ts";

/** The operation that has changed a disk often goes on, and should not wait for its lock. */
const SETTLE_MS = 500;
/** Period in which disks are examined for data that their running guests have discarded. */
const RUNNING_MS = 60_000;
/** Period in which a nearly full node examines all disks: a layer may no longer be shared. */
const FULL_DISK_MS = 5 * 60_000;
/** A merge that waits for space learns of it only by trying. */
const RETRY = { firstMs: 2_000, maxMs: RUNNING_MS };
/** The member that has asked for a `gc` waits for a minute. */
const FREE_ALL_MS = 30_000;
/** The effort of a `gc` lasts this long, because a disk may be busy or shared at that moment. */
const FULL_EFFORT_MS = 5 * 60_000;
const PASSING = [
  "sandbox_not_found",
  "sandbox_unavailable",
  "volume_busy",
  "move_in_progress",
  "storage_not_writable",
] as const;

interface MergeDeps extends NodeDeps<"queues" | "clock" | "log"> {
  readonly layers: DriverLayers;
  readonly concurrency: number;
  readonly space: Pick<Space, "reserve">;
  readonly meter: Pick<DiskMeter, "latest">;
  readonly quotas: { limits(project: string | undefined): Quota };
  /** Lists the keys of all disks. */
  readonly list: () => string[];
  readonly isMoving: (key: string) => boolean;
  readonly findProject: (key: string) => string | undefined;
  /** Names the disk's sandbox or volume. */
  readonly describe: (key: string) => string;
  /** Called when the disk may take less space than before. */
  readonly onCompacted: (key: string) => Promise<void>;
}

export class Merges {
  readonly queue: WorkQueue;
  readonly #deps: MergeDeps;
  /** By key: when the disk of a running guest is next examined for discards. */
  readonly #discardsDue = new Map<string, number>();
  /** By key: the callers of `freeAll` that wait for the next run. */
  readonly #requests = new Map<string, (() => void)[]>();
  #hasListed = false;
  #fullEffortUntil = -Infinity;
  #trimmedBytes = 0;

  constructor(deps: MergeDeps) {
    const { queues, layers, concurrency, findProject } = (this.#deps = deps);
    const queue = (this.queue = queues.create({
      name: "layer-merges",
      concurrency,
      retry: RETRY,
      resyncMs: FULL_DISK_MS,
      list: () => this.#listDue(),
      findProject,
      run: (key, signal) => this.#run(key, signal),
    }));
    layers.onChange((key) => {
      // A run changes its own disk. That must not end the pause after its failure.
      if (queue.lastError(key) === undefined || queue.running(key)) queue.addAfter(SETTLE_MS, key);
      else queue.hurry(key);
    });
  }

  /**
   * Frees the deleted data of all disks. What takes long goes on after this has resolved.
   * @returns the bytes that trims have freed meanwhile
   */
  async freeAll(): Promise<number> {
    const { list, clock } = this.#deps;
    const before = this.#trimmedBytes;
    this.#fullEffortUntil = clock.monotonic() + FULL_EFFORT_MS;
    const runs = list().map(
      (key) =>
        new Promise<void>((resolve) => {
          this.#requests.set(key, [...(this.#requests.get(key) ?? []), resolve]);
          this.queue.hurry(key);
        }),
    );
    await withTimeLimit(Promise.all(runs), { clock, ms: FREE_ALL_MS });
    return this.#trimmedBytes - before;
  }

  /** The first list finds the work that the last daemon has left. */
  #listDue(): string[] {
    const isDue = !this.#hasListed || this.#isDiskFull();
    this.#hasListed = true;
    return isDue ? this.#deps.list() : [];
  }

  #isDiskFull(): boolean {
    const storage = this.#deps.meter.latest();
    return storage !== undefined && isDiskFull(storage);
  }

  #chooseEffort(key: string, isRequested: boolean): FreeingEffort {
    const { isMoving, quotas, findProject, clock } = this.#deps;
    if (isMoving(key)) return "none";
    if (isRequested || clock.monotonic() < this.#fullEffortUntil) return "full";
    const hasQuota = typeof quotas.limits(findProject(key)).max_disk_bytes === "number";
    return hasQuota || this.#isDiskFull() ? "raised" : "usual";
  }

  async #run(key: string, signal: AbortSignal): Promise<typeof NOT_YET | undefined> {
    const { log, describe, onCompacted } = this.#deps;
    const waiters = this.#requests.get(key);
    this.#requests.delete(key);
    try {
      await this.#compact(key, waiters !== undefined, signal).finally(() => onCompacted(key));
      return undefined;
    } catch (error) {
      if (isAppError(error, "disk_space_low")) {
        const message = `${describe(key)}: ${error.message}`;
        if (this.queue.lastError(key) === undefined)
          log.warn("a merge of disk layers waits for space", { reason: message });
        throw new AppError(error.code, message, { meta: error.meta });
      }
      if (PASSING.some((code) => isAppError(error, code))) return NOT_YET;
      throw error;
    } finally {
      for (const resolve of waiters ?? []) resolve();
    }
  }

  async #compact(key: string, isRequested: boolean, signal: AbortSignal): Promise<void> {
    const { clock, layers, space, isMoving } = this.#deps;
    // The target of a move would have to put a changed layer together while the guest is stopped.
    const assertStaying = () => {
      if (isMoving(key)) throw new AppError("move_in_progress");
    };
    const reserve: WithSpace = async (bytes, work) => {
      if (bytes <= SMALL_MERGE_BYTES) return work();
      assertStaying();
      return withSpace(space, bytes, work, "merge").finally(assertStaying);
    };
    const now = clock.monotonic();
    const earlier = this.#discardsDue.get(key) ?? Infinity;
    const effort = this.#chooseEffort(key, isRequested);
    const onTrimmed = (bytes: number) => void (this.#trimmedBytes += bytes);
    const sealsDiscards = isRequested || now >= earlier;
    const dueAt = Math.min(now + RUNNING_MS, sealsDiscards ? Infinity : earlier);
    this.#discardsDue.set(key, dueAt);
    if (await layers.compact(key, { effort, sealsDiscards, onTrimmed, withSpace: reserve, signal }))
      this.queue.addAfter(Math.max(0, dueAt - clock.monotonic()) + SETTLE_MS, key);
    else this.#discardsDue.delete(key);
    if (effort === "none") throw new AppError("move_in_progress");
  }
}
