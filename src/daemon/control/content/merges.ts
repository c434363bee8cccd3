/** Has the driver seal and merge the layers of each disk that has changed. */
import { isAppError, type DriverLayers, type WithSpace } from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { withSpace, type Space } from "../disk/space.ts";
import { NOT_YET, RETRY, WorkQueue } from "../work/work-queue.ts";

/** The operation that has changed a disk often goes on, and should not wait for its lock. */
const SETTLE_MS = 500;
/** Period in which disks are examined for data that their running guests have discarded. */
const RUNNING_MS = 60_000;
/** A nearly full disk needs the small merges that free space, so these reserve none. */
const UNRESERVED_BYTES = 16 * 1024 ** 2;
const PASSING = [
  "sandbox_not_found",
  "sandbox_unavailable",
  "volume_busy",
  "disk_space_low",
  "storage_not_writable",
] as const;

interface MergeDeps extends NodeDeps<"queues"> {
  readonly layers: DriverLayers;
  readonly space: Pick<Space, "reserve">;
  /** Lists the keys of all disks, for the work that the last daemon has left. */
  readonly list: () => string[];
  readonly findProject: (key: string) => string | undefined;
}

export function startMerges({ queues, layers, space, list, findProject }: MergeDeps): WorkQueue {
  const reserve: WithSpace = (bytes, work) =>
    bytes <= UNRESERVED_BYTES ? work() : withSpace(space, bytes, work);
  const queue: WorkQueue = queues.start({
    name: "layer-merges",
    concurrency: 2,
    retry: RETRY.transfer,
    list,
    findProject,
    async run(key, signal) {
      try {
        if (await layers.compact(key, { withSpace: reserve, signal }))
          queue.addAfter(RUNNING_MS, key);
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
