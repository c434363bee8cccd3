/**
 * Delivers a snapshot to other nodes on demand: which node carries the delivery out, which nodes
 * receive it, and what prevents a node from receiving it, as far as that is known before copying.
 * Pure.
 */
import { findSavedArchitecture, runsArchitecture } from "../base/architectures.ts";
import { assertNodeCapability, nodeCapabilities } from "../guest/driver/capabilities.ts";
import { z } from "zod";
import { hasVersions } from "../guest/compat/compat.ts";
import { AppError } from "../base/errors.ts";
import { misfit } from "../guest/compat/frozen.ts";
import { ALL_NODES } from "../base/ids.ts";
import { isActiveJob } from "../records/job.ts";
import type { NodeFact } from "../node/node-fact.ts";
import type { ReplicaStatus, TemplateRecord } from "../records/template-schema.ts";
import type { JobRecord } from "../records/job-schema.ts";
import { assertWritable } from "../node/storage-status.ts";

const name = z.string().trim().min(1, "must not be blank").max(256);

export const deliverSnapshotSchema = z.strictObject({
  /** A second request with the same id and content gets the result of the first. */
  request_id: name.optional(),
  nodes: z
    .union([z.literal(ALL_NODES), z.array(name).min(1).max(1_000)])
    .describe("ids or addresses of nodes, or ALL: every node that can run the snapshot"),
  boot: z
    .boolean()
    .optional()
    .describe(
      "also delivers to nodes that cannot run the saved memory, and can only boot the " +
        "snapshot's disk",
    ),
});
export type DeliverSnapshotRequest = z.infer<typeof deliverSnapshotSchema>;

/** Converts to the form in the job's record, where an empty list means all nodes. */
export const requestedNodes = ({ nodes }: Pick<DeliverSnapshotRequest, "nodes">): string[] =>
  nodes === ALL_NODES ? [] : [...new Set(nodes)].sort();

type Refused = NonNullable<JobRecord["skipped_nodes"]>[number];

export interface DeliveryState {
  /** The record that a majority agrees on. */
  readonly snapshot: TemplateRecord | undefined;
  readonly replicas: readonly ReplicaStatus[];
  /** The members of the cluster. */
  readonly nodes: readonly NodeFact[];
  readonly selfId: string;
  /** The request also wants nodes that cannot run the snapshot's memory. */
  readonly isForBoot?: boolean | undefined;
  /** Bytes that the root filesystem needs on a node that does not have it yet; otherwise 0. */
  readonly rootfsBytes: (nodeId: string) => number;
}

export interface DeliveryPlan {
  /** A node that has the files and announces them to the others. */
  readonly carrier: string;
  /** Nodes that should hold the snapshot, including those that already do; sorted. */
  readonly targets: string[];
  /** Nodes that cannot receive it now. Only filled when all nodes were requested. */
  readonly skipped: Refused[];
}

/**
 * @param requested ids or addresses; empty for all nodes
 * @throws AppError snapshot_not_found, snapshot_deleting, wrong_status,
 *   template_has_no_ready_replica, node_not_found. If requested nodes cannot receive the snapshot,
 *   the error names them all and has the code of the first: peer_unreachable, invalid_request,
 *   snapshot_incompatible, storage_not_writable, disk_space_low
 */
export function planDelivery(state: DeliveryState, requested: readonly string[]): DeliveryPlan {
  const snapshot = assertDeliverable(state.snapshot);
  const { nodes, replicas, selfId } = state;
  const holding = new Set(
    replicas.filter(({ status }) => status === "READY").map(({ node_id }) => node_id),
  );
  const carriers = nodes.filter(({ node_id, healthy }) => healthy && holding.has(node_id));
  const carrier = carriers.find(({ node_id }) => node_id === selfId) ?? carriers.sort(byId)[0];
  if (carrier === undefined) {
    const known = [...holding].sort().join(", ");
    throw new AppError(
      "template_has_no_ready_replica",
      `no running node has the files of ${snapshot.template_id}` +
        (known === "" ? "" : `; they are on ${known}`),
      { meta: { nodes: [...holding].sort() } },
    );
  }
  assertNodeCapability(carrier, "transfer");
  const bound = findBoundVersions(snapshot, carrier, replicas);
  const wanted = requested.length === 0 ? [...nodes] : namedNodes(nodes, requested);
  const refused = wanted.flatMap((node) => {
    const error = holding.has(node.node_id) ? undefined : obstacle(state, bound, node);
    return error === undefined ? [] : [{ node_id: node.node_id, error }];
  });
  const targets = wanted
    .map(({ node_id }) => node_id)
    .filter((id) => !refused.some(({ node_id }) => node_id === id))
    .sort();
  const isAnybodyNew = targets.some((id) => !holding.has(id));
  if (refused.length > 0 && (requested.length > 0 || !isAnybodyNew)) throw combineErrors(refused);
  const skipped = refused.map(({ node_id, error }) => ({ node_id, reason: error.message }));
  return { carrier: carrier.node_id, targets, skipped };
}

/** Explains why the node cannot get the snapshot now. @throws AppError as `assertDeliverable` */
export function findDeliveryObstacle(state: DeliveryState, node: NodeFact): AppError | undefined {
  const snapshot = assertDeliverable(state.snapshot);
  const ready = state.replicas.find(({ status }) => status === "READY");
  const holder = state.nodes.find(({ node_id }) => node_id === ready?.node_id) ?? node;
  return obstacle(state, findBoundVersions(snapshot, holder, state.replicas), node);
}

const byId = (a: NodeFact, b: NodeFact): number => (a.node_id < b.node_id ? -1 : 1);

/** @throws AppError snapshot_not_found, snapshot_deleting, wrong_status */
export function assertDeliverable(snapshot: TemplateRecord | undefined): TemplateRecord {
  if (snapshot?.kind !== "snapshot") {
    throw new AppError("snapshot_not_found", "there is no such snapshot");
  }
  assertDeliverableStatus(snapshot);
  return snapshot;
}

/** @throws AppError snapshot_deleting, wrong_status */
export function assertDeliverableStatus({
  template_id: id,
  status,
}: Record<"template_id" | "status", string>): void {
  if (status === "DELETING") throw new AppError("snapshot_deleting", `${id} is being deleted`);
  if (status !== "READY" && status !== "PARTIALLY_READY") {
    throw new AppError("wrong_status", `snapshot ${id} is ${status}, not READY`);
  }
}

type Bound = Parameters<typeof misfit>[0];

export const canBootSnapshot = ({ driver, versions_extra }: Bound, node: NodeFact): boolean =>
  driver === node.driver &&
  nodeCapabilities(node).bootSnapshot &&
  runsArchitecture(node, findSavedArchitecture(versions_extra ?? {}));

/** Versions the guest was frozen with: from the record, else from the replica that has it. */
function findBoundVersions(
  { frozen }: TemplateRecord,
  { node_id, driver }: NodeFact,
  replicas: readonly ReplicaStatus[],
): Bound {
  return frozen ?? { ...replicas.find((replica) => replica.node_id === node_id), driver };
}

/** @throws AppError node_not_found */
function namedNodes(nodes: readonly NodeFact[], requested: readonly string[]): NodeFact[] {
  const find = (wanted: string) =>
    nodes.find((node) => node.node_id === wanted) ?? nodes.find((node) => node.node_ip === wanted);
  const unknown = requested.filter((wanted) => find(wanted) === undefined);
  if (unknown.length > 0) {
    throw new AppError("node_not_found", `not a member of the cluster: ${unknown.join(", ")}`, {
      meta: { nodes: unknown },
    });
  }
  return [...new Set(requested.flatMap((wanted) => find(wanted) ?? []))];
}

/** Estimates the disk space that the node needs for the snapshot. */
export const deliveryBytes = ({ snapshot, rootfsBytes }: DeliveryState, nodeId: string): number =>
  (snapshot?.rootfs_size_bytes_at_snapshot ?? 0) + rootfsBytes(nodeId);

/** Explains why the node cannot have the snapshot now, as far as this node knows. */
function obstacle(state: DeliveryState, bound: Bound, node: NodeFact): AppError | undefined {
  const { nodes, isForBoot } = state;
  const { node_id: id, storage } = node;
  if (!node.healthy) return new AppError("peer_unreachable", `node ${id} is down`);
  if (node.drained) return new AppError("invalid_request", `node ${id} is drained`);
  // A node that has not published its versions checks them itself before it fetches anything.
  const isKnown = hasVersions(node) || bound.driver !== node.driver;
  const reason = isKnown ? misfit(bound, node) : undefined;
  if (reason !== undefined) {
    const canBoot = canBootSnapshot(bound, node);
    // Once no node can run its memory, its disk must still get copies and leave a drained node.
    const hasBetter = () =>
      nodes.some((node) => !node.drained && misfit(bound, node) === undefined);
    if (!canBoot || (isForBoot !== true && hasBetter())) {
      const advice = canBoot ? "; with --boot it is delivered for starts from its disk" : "";
      return new AppError(
        "snapshot_incompatible",
        `the snapshot cannot resume on node ${id}: ${reason}${advice}`,
      );
    }
  }
  try {
    assertNodeCapability(node, "transfer");
    assertWritable(id, storage);
  } catch (error) {
    if (error instanceof AppError) return error;
    throw error;
  }
  const needed = deliveryBytes(state, id);
  if (storage.free_bytes >= needed) return undefined;
  return new AppError(
    "disk_space_low",
    `node ${id} needs about ${needed} bytes for the snapshot, but has ${storage.free_bytes} free`,
    { meta: { needed, available: storage.free_bytes } },
  );
}

/** Combines the errors of all nodes into one that has the code of the first. */
function combineErrors(refused: readonly { node_id: string; error: AppError }[]): AppError {
  const [first] = refused;
  if (first === undefined || refused.length === 1) return first?.error ?? new AppError("internal");
  const nodes = refused.map(({ node_id, error }) => ({ node_id, reason: error.message }));
  const text = nodes.map(({ reason }) => reason).join("; ");
  return new AppError(first.error.code, text, { meta: { nodes } });
}

export interface DeliveryProgress {
  readonly ready: readonly string[];
  /** Nodes that the delivery no longer waits for. */
  readonly failed: readonly Refused[];
  readonly waiting: readonly string[];
}

/** Reports the state of each node. A failure of an earlier delivery counts as in progress again. */
export function deliveryProgress(
  { job_id, target_nodes = [] }: Pick<JobRecord, "job_id" | "target_nodes">,
  replicas: readonly ReplicaStatus[],
  findNode: (id: string) => { readonly healthy: boolean } | undefined,
): DeliveryProgress {
  const ready: string[] = [];
  const failed: Refused[] = [];
  const waiting: string[] = [];
  for (const node_id of target_nodes) {
    const replica = replicas.find((replica) => replica.node_id === node_id);
    const node = findNode(node_id);
    const fail = (reason: string) => failed.push({ node_id, reason });
    if (replica?.status === "READY") ready.push(node_id);
    else if (node === undefined) fail("the node is no longer a member of the cluster");
    else if (
      replica?.phase === "FAILED" &&
      replica.last_job_id === job_id &&
      // The node found no running node with the files. The caller has them, so it was only away.
      replica.error_code !== "peer_unreachable"
    ) {
      fail(replica.error_message ?? "the node gave no reason");
    } else if (!node.healthy) fail("the node went down; it gets the snapshot when it returns");
    else waiting.push(node_id);
  }
  return { ready, failed, waiting };
}

/** @returns undefined unless a node failed to get the snapshot */
export function deliveryError({ failed }: DeliveryProgress): AppError | undefined {
  if (failed.length === 0) return undefined;
  const nodes = failed.map(({ node_id, reason }) => `${node_id}: ${reason}`).join("; ");
  return new AppError("snapshot_not_delivered", `the nodes keep retrying; ${nodes}`, {
    meta: { nodes: failed },
  });
}

/**
 * A snapshot is as ready as its best copy. A copy in progress or a failed one does not affect the
 * others.
 */
export function snapshotStatus(replicas: readonly ReplicaStatus[]): {
  status: "READY" | "FAILED";
  ready: number;
  error: string;
} {
  const ready = replicas.filter(({ status }) => status === "READY").length;
  if (ready > 0) return { status: "READY", ready, error: "" };
  const error = replicas.find(({ error_message = "" }) => error_message !== "")?.error_message;
  return { status: "FAILED", ready, error: error ?? "no node has its files" };
}

/** Text in the record while all nodes that have the files are out of the cluster. */
export const filesGoneWith = (nodes: readonly string[]): string =>
  `its files are only on ${nodes.join(" and ")}, no longer in the cluster: it is READY again ` +
  `when ${nodes.length === 1 ? "that node" : "one of them"} joins again with its data folder`;

/**
 * Ends a delivery whose carrier is down and so cannot report its end, once the delivery is
 * cancelled or its time is up.
 */
export function abandonedDelivery(
  job: JobRecord,
  carrier: { readonly isUp: boolean; readonly leftMs: number },
): AppError | undefined {
  if (job.operation !== "SNAPSHOT_DELIVER" || !isActiveJob(job)) return undefined;
  if (carrier.isUp) return undefined;
  const where = `node ${job.node_id ?? ""}, which carried it out,`;
  if (job.cancel_requested === true) {
    return new AppError("job_cancelled", `${where} is down, and it was cancelled`);
  }
  return carrier.leftMs > 0 ? undefined : new AppError("job_deadline_exceeded", `${where} is down`);
}
