/**
 * Ends the sandbox operations of nodes that were removed from the cluster. Nobody can carry them
 * out any more, so they become FAILED, and waiting callers learn the reason. One of the remaining
 * nodes does this, and another one if that fails.
 */
import {
  AppError,
  candidateOrder,
  isActiveJob,
  isSandboxJob,
  type JobRecord,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Nodes } from "../records/nodes.ts";
import { failSandboxJob, type SandboxJobDeps } from "../snapshots/sandbox-jobs.ts";
import type { WorkQueue } from "../../../system/work/work-queue.ts";
import { activeJobIds } from "../records/records.ts";

export interface RemovedNodesDeps extends SandboxJobDeps, NodeDeps<"log" | "queues"> {
  readonly nodes: Pick<Nodes, "self" | "all" | "wasRemoved" | "onChange">;
}

export function startRemovedNodes(deps: RemovedNodesDeps): WorkQueue {
  const { catalog, records, nodes, log } = deps;
  const isLeft = (job: JobRecord | undefined): job is JobRecord =>
    job !== undefined &&
    isSandboxJob(job) &&
    isActiveJob(job) &&
    nodes.wasRemoved(job.node_id ?? "");
  const queue: WorkQueue = deps.queues.start({
    name: "removed-nodes",
    settleMs: 250,
    watch: () => [
      // A job may arrive after its node's removal.
      catalog.subscribe(({ kind, id }) => {
        if (kind === "job" && isLeft(records.get("job", id))) queue.add(id);
      }),
      nodes.onChange(() => queue.addAll()),
    ],
    list: () => activeJobIds(records),
    isDue(jobId) {
      if (!isLeft(records.get("job", jobId))) return false;
      const healthy = nodes.all().flatMap((node) => (node.healthy ? node.node_id : []));
      return candidateOrder(jobId, healthy)[0] === nodes.self;
    },
    async run(job_id) {
      // Reads from a quorum, because another node may have taken the job over, or its node may be
      // back.
      const job = await records.read("job", job_id);
      if (!isLeft(job)) return;
      const { node_id = "" } = job;
      const message = `${node_id}, which had to carry it out, was removed from the cluster`;
      await failSandboxJob(deps, job, new AppError("job_interrupted", message));
      log.warn("an operation failed because its node was removed", { job_id, node_id });
    },
  });
  return queue;
}
