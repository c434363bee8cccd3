/** The part of the composition root for members that are removed, and for this node's return. */
import { KeyedLock } from "../../domain/index.ts";
import { createAbsentMembers } from "../control/cluster/absent-members.ts";
import { MemberRemovals } from "../control/cluster/member-removals.ts";
import { NodeLosses } from "../control/cluster/node-losses.ts";
import { createOwnReturn } from "../control/cluster/own-return.ts";
import { createReturnedObjects } from "../control/cluster/returned-objects.ts";
import { createAbsentTimeouts } from "../control/inventory/absent-timeouts.ts";
import type { BucketWork } from "./bucket.ts";
import type { Work } from "./builds.ts";
import { forModule } from "./deps.ts";
import type { Runtime } from "./runtime.ts";
import type { State } from "./state.ts";

export function createRemovalWork(
  state: State,
  { secretKeys, replicas }: Pick<Runtime, "secretKeys" | "replicas">,
  { origins }: Pick<Work, "origins">,
  { bucket, restart }: { bucket: BucketWork | undefined; restart: (reason: string) => void },
) {
  const { config, members, membership, auditTrail } = state;
  const lock = new KeyedLock();
  const shared = {
    clusterFile: membership.clusterFile,
    withMembershipLock: <T>(work: () => Promise<T>): Promise<T> => lock.run("membership", work),
    nodeLosses: new NodeLosses({
      ...state,
      origins,
      checkKeys: () => secretKeys.check(),
      // The bucket helps only while other nodes keep the records.
      isInBucket: (templateId) => members.others().length > 0 && bucket?.holds(templateId) === true,
      acceptsSandboxLoss: config.accept_sandbox_loss,
    }),
  };
  const deps = { ...forModule(state, "cluster"), ...shared };
  const removals = new MemberRemovals({ ...deps, audit: auditTrail.log });
  const afterMs = config.remove_absent_after_ms;
  const listSkewed = () =>
    state.cluster.warnings
      .list()
      .flatMap(({ code, node_id }) => (code === "clock_skew" ? node_id : []));
  const queues = [
    removals.queue,
    createAbsentTimeouts({ ...deps, listSkewed }),
    createReturnedObjects(deps),
    createOwnReturn({
      ...deps,
      restart,
      wasEmptied: membership.wasEmptied,
      listSnapshots: replicas.ofSandboxes,
    }),
    ...(afterMs > 0 ? [createAbsentMembers({ ...deps, removals, afterMs })] : []),
  ];
  return { ...shared, removals, removalQueues: queues };
}
