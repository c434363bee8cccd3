/** Has the driver seal and merge the layers of each disk that has changed. */
import { AppError, isAppError, type DriverLayers, type WithSpace } from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { withSpace, type Space } from "../disk/space.ts";
import { NOT_YET, RETRY, WorkQueue } from "../work/work-queue.ts";

/** The operation that has changed a disk often goes on, and should not wait for its lock. */
const SETTLE_MS = 500;
/** Period in which disks are examined for data that their running guests have discarded. */
const RUNNING_MS = 60_000;
/** A nearly full disk needs the small merges that free space, so these reserve none. */
const SMALL_BYTES = 16 * 1024 ** 2;
const PASSING = [
  "sandbox_not_found",
  "sandbox_unavailable",
  "volume_busy",
  "move_in_progress",
  "disk_space_low",
  "storage_not_writable",
] as const;

interface MergeDeps extends NodeDeps<"queues" | "clock"> {
  readonly layers: DriverLayers;
  readonly concurrency: number;
  readonly space: Pick<Space, "reserve">;
  /** Lists the keys of all disks, for the work that the last daemon has left. */
  readonly list: () => string[];
  readonly isMoving: (key: string) => boolean;
  readonly findProject: (key: string) => string | undefined;
}

export function startMerges({
  queues,
  clock,
  layers,
  space,
  list,
  findProject,
  isMoving,
  concurrency,
}: MergeDeps): WorkQueue {
  /** By key: when the disk of a running guest is next examined for discards. */
  const discardsDue = new Map<string, number>();

  async function compact(key: string, signal: AbortSignal): Promise<void> {
    // The target of a move would have to put a merged layer together while the guest is stopped.
    const assertStaying = () => {
      if (isMoving(key)) throw new AppError("move_in_progress");
    };
    const reserve: WithSpace = async (bytes, work) => {
      if (bytes <= SMALL_BYTES) return work();
      assertStaying();
      return withSpace(space, bytes, work).finally(assertStaying);
    };
    const dueAt = discardsDue.get(key) ?? Infinity;
    const sealsDiscards = clock.monotonic() >= dueAt;
    discardsDue.delete(key);
    if (!(await layers.compact(key, { sealsDiscards, withSpace: reserve, signal }))) return;
    const waitMs = sealsDiscards ? RUNNING_MS : Math.min(RUNNING_MS, dueAt - clock.monotonic());
    discardsDue.set(key, clock.monotonic() + waitMs);
    queue.addAfter(Math.max(0, waitMs) + SETTLE_MS, key);
  }

  const queue: WorkQueue = queues.start({
    name: "layer-merges",
    concurrency,
    retry: RETRY.transfer,
    list,
    findProject,
    async run(key, signal) {
      try {
        await compact(key, signal);
        return undefined;
      } catch (error) {
        if (PASSING.some((code) => isAppError(error, code))) return NOT_YET;
        throw error;
      }
    },
  });
  layers.onChange((key) => {
    // A run changes its own disk. That must not end the pause after its failure.
    if (queue.lastError(key) === undefined || queue.running(key)) queue.addAfter(SETTLE_MS, key);
    else queue.hurry(key);
  });
  return queue;
}
