/**
 * Accepts requests to deliver a snapshot to other nodes, on any node. It checks what can be known
 * in advance. A node that has the files carries out the job.
 */
import {
  AppError,
  LIMITS,
  requestedNodes,
  assertNoOther,
  assertSameRequest,
  deliveryBytes,
  inScope,
  planDelivery,
  projectField,
  type CallContext,
  type DeliverSnapshotRequest,
  type DeliveryPlan,
  type DeliveryState,
  type JobRecord,
  type NodeFact,
  type SnapshotOperation,
  type TemplateRecord,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { findStorageForWrite, type StorageForWriteDeps } from "../disk/storage-for-write.ts";
import { pendingJob } from "../jobs/job-record.ts";
import { listActiveJobs, listReplicas } from "../records/records.ts";
import { operationEnd, operationId } from "./snapshots.ts";

export type DeliveryDeps = NodeDeps<"clock" | "catalog" | "records" | "nodes"> &
  StorageForWriteDeps;

/**
 * Resolves when all given nodes have the snapshot.
 * @throws AppError like `planDelivery`; request_id_conflict, snapshot_operation_in_progress,
 * snapshot_not_delivered, job_deadline_exceeded, no_quorum
 */
export async function deliverSnapshot(
  deps: DeliveryDeps,
  id: string,
  request: DeliverSnapshotRequest,
  context: CallContext,
): Promise<SnapshotOperation> {
  const { records, clock, nodes } = deps;
  const asked_nodes = requestedNodes(request);
  const requestId = request.request_id ?? context.requestId;
  const wanted = pendingJob(
    { node: nodes.self, nowMs: clock.now(), limitMs: LIMITS.snapshotOperationMs },
    {
      job_id: operationId(requestId, context.caller),
      ...projectField(context.caller),
      template_id: id,
      request_id: requestId,
      resource_type: "snapshot",
      resource_id: id,
      operation: "SNAPSHOT_DELIVER",
      instance_type: "cubebox",
      phase: "GENERATING_JSON",
      asked_nodes,
    },
  );
  const awaitResult = (job: JobRecord) => operationEnd(deps, job, context);
  const earlier = await records.read("job", wanted.job_id);
  if (earlier !== undefined) {
    assertSameRequest(earlier, wanted);
    return awaitResult(earlier);
  }
  const { carrier, targets, skipped } = await plan(deps, id, asked_nodes, request.boot);
  assertNoOther(listActiveJobs(records), wanted);
  const job: JobRecord = {
    ...wanted,
    node_id: carrier,
    target_nodes: targets,
    skipped_nodes: skipped,
    expected_node_count: targets.length,
  };
  const written = await records.update("job", job.job_id, (current) => {
    if (current === undefined) return job;
    assertSameRequest(current, job);
    return undefined;
  });
  return awaitResult(written ?? job);
}

async function plan(
  deps: DeliveryDeps,
  id: string,
  requested: readonly string[],
  isForBoot: boolean | undefined,
): Promise<DeliveryPlan> {
  // Reads from a quorum, because a deletion may have begun that this node does not know.
  const snapshot = await deps.records.read("template", id);
  if (snapshot?.kind !== "snapshot") {
    throw new AppError("snapshot_not_found", `snapshot ${JSON.stringify(id)} not found`);
  }
  const state = toDeliveryState(deps, snapshot);
  const withRoom = async (node: NodeFact): Promise<NodeFact> => {
    const { node_id } = node;
    const isHolder = state.replicas.some(
      (replica) => replica.node_id === node_id && replica.status === "READY",
    );
    if (isHolder || node.drained || !inScope(node, requested)) return node;
    const storage = await findStorageForWrite(deps, node, deliveryBytes(state, node_id));
    return { ...node, storage: storage ?? node.storage };
  };
  const nodes = await Promise.all(state.nodes.map(withRoom));
  return planDelivery({ ...state, nodes, isForBoot }, requested);
}

export function toDeliveryState(
  { catalog, records, nodes }: DeliveryDeps,
  snapshot: TemplateRecord,
): DeliveryState {
  const rootfs = records.get("artifact", snapshot.artifact_id ?? "");
  return {
    snapshot,
    replicas: listReplicas(catalog, snapshot.template_id),
    nodes: nodes.all(),
    selfId: nodes.self,
    rootfsBytes: (node) =>
      rootfs === undefined ||
      catalog.get(node, "holding", rootfs.artifact_id)?.value?.complete === true
        ? 0
        : rootfs.data_bytes,
  };
}
