/** Removes members that have been down for `remove_absent_after`, unless something would be lost. */
import { isAppError } from "../../../domain/index.ts";
import type { Cluster } from "../../../gossip/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { NOT_YET, RETRY, type WorkQueue } from "../../../system/work/work-queue.ts";
import type { MemberRemovals } from "./member-removals.ts";
import type { NodeLosses } from "./node-losses.ts";

const CHECK_MS = 5_000;

export interface AbsentMemberDeps extends NodeDeps<"queues"> {
  readonly cluster: Pick<Cluster, "members" | "liveness" | "replication" | "downMs" | "warnings">;
  readonly removals: Pick<MemberRemovals, "removeAbsent">;
  readonly nodeLosses: Pick<NodeLosses, "reportAcceptable">;
  readonly afterMs: number;
}

export function createAbsentMembers(deps: AbsentMemberDeps): WorkQueue {
  const { cluster, removals, afterMs } = deps;
  const { members, liveness, warnings } = cluster;
  /** By member: why it stays. */
  const reasons = new Map<string, string>();

  const explain = (nodeId: string, detail: string | undefined): void => {
    if (reasons.get(nodeId) === detail) return;
    if (detail === undefined) {
      reasons.delete(nodeId);
      return warnings.clear(`absent ${nodeId}`);
    }
    reasons.set(nodeId, detail);
    const advice = `bring it back, delete these objects, or run \`templatecenter cluster remove ${nodeId} --accept-data-loss\``;
    const warning = { code: "data_would_be_lost", node_id: nodeId, detail, advice } as const;
    warnings.raise(`absent ${nodeId}`, warning);
  };

  const forgetReturned = (): void => {
    for (const nodeId of [...reasons.keys()]) {
      if (liveness.isUp(nodeId) || !members.has(nodeId)) explain(nodeId, undefined);
    }
  };

  return deps.queues.create({
    name: "absent-members",
    resyncMs: CHECK_MS,
    retry: RETRY.bulk,
    watch: () => [liveness.onChange(forgetReturned), members.onChange(forgetReturned)],
    list: () => members.others(),
    isDue: (nodeId) => cluster.downMs(nodeId) >= afterMs,
    async run(nodeId, signal) {
      // Records that this node cannot read may name the member.
      if (cluster.replication.refused().length > 0) return NOT_YET;
      try {
        // A member that has to stay costs the others no requests.
        await deps.nodeLosses.reportAcceptable(nodeId, signal);
        explain(nodeId, undefined);
        return await removals.removeAbsent(nodeId, signal);
      } catch (error) {
        if (isAppError(error, "data_would_be_lost")) explain(nodeId, error.message);
        else if (!isAppError(error, "node_name_taken")) throw error;
        forgetReturned();
        return NOT_YET;
      }
    },
  });
}
