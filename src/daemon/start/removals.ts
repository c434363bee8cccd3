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
import type { Runtime } from "./runtime.ts";
import type { State } from "./state.ts";

export function createRemovalWork(
  state: State,
  { secretKeys, replicas }: Pick<Runtime, "secretKeys" | "replicas">,
  { origins }: Pick<Work, "origins">,
  { bucket, restart }: { bucket: BucketWork | undefined; restart: (reason: string) => void },
) {
  const { projectSuspensions, config, clock, queues, catalog, records } = state;
  const { facts, hub, transport, members, liveness, nodes, isUp, catchUp } = state;
  const { cluster, membership, formation, inventory, auditTrail } = state;
  const log = state.log.child({ module: "cluster" });
  const lock = new KeyedLock();
  const { clusterFile } = membership;
  const withMembershipLock = <T>(work: () => Promise<T>): Promise<T> =>
    lock.run("membership", work);
  const nodeLosses = new NodeLosses({
    clock,
    catalog,
    records,
    nodes,
    isUp,
    inventory,
    origins,
    checkKeys: () => secretKeys.check(),
    // The bucket helps only while other nodes keep the records.
    isInBucket: (templateId) => members.others().length > 0 && bucket?.holds(templateId) === true,
    acceptsSandboxLoss: config.accept_sandbox_loss,
  });
  const removals = new MemberRemovals({
    log,
    clock,
    queues,
    catalog,
    hub,
    catchUp,
    cluster,
    nodeLosses,
    audit: auditTrail.log,
  });
  const afterMs = config.remove_absent_after_ms;
  const listSkewed = () =>
    cluster.warnings.list().flatMap(({ code, node_id }) => (code === "clock_skew" ? node_id : []));
  const removalQueues = [
    removals.queue,
    createAbsentTimeouts({
      projectSuspensions,
      clock,
      queues,
      transport,
      members,
      liveness,
      inventory,
      listSkewed,
    }),
    createReturnedObjects({ queues, records, facts, members, cluster, inventory }),
    createOwnReturn({
      log,
      clock,
      queues,
      catalog,
      cluster,
      formation,
      clusterFile,
      withMembershipLock,
      restart,
      wasEmptied: membership.wasEmptied,
      listSnapshots: replicas.ofSandboxes,
    }),
    ...(afterMs > 0
      ? [createAbsentMembers({ queues, cluster, nodeLosses, removals, afterMs })]
      : []),
  ];
  return { clusterFile, withMembershipLock, nodeLosses, removals, removalQueues };
}
