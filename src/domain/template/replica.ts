/**
 * Generations of a template's replicas. The record says which generation each node should hold. A
 * node with another generation builds a new replica beside the old one, which serves until the new
 * replica is READY.
 */
import type { NodeFact } from "../node/node-fact.ts";
import { isInService } from "../records/template.ts";
import type { ReplicaStatus, TemplateRecord } from "../records/template-schema.ts";

type Generations = Pick<TemplateRecord, "generation" | "generations">;

/** The generation that the node should hold. */
export const wantedGeneration = (template: Generations, nodeId: string): number =>
  template.generations?.[nodeId] ?? template.generation;

/** The highest generation that was assigned to any node. */
export const latestGeneration = (template: Generations): number =>
  Math.max(template.generation, ...Object.values(template.generations ?? {}));

type Attempt = Pick<ReplicaStatus, "phase" | "error_code" | "error_message" | "last_error_phase">;

/** Progress of the node with a generation; undefined when it has not started on it. */
export function attemptAt(
  replica: ReplicaStatus | undefined,
  generation: number,
): Attempt | undefined {
  if (replica?.generation === generation) return replica;
  return replica?.redo?.generation === generation ? replica.redo : undefined;
}

/** Phases of a replica that is still being made. */
const MAKING: ReadonlySet<ReplicaStatus["phase"]> = new Set([
  "PENDING",
  "DISTRIBUTING",
  "DISTRIBUTED",
  "SNAPSHOTTING",
]);

/** Stored facts and CubeSandbox's clients know no PENDING, and tell progress by the phase. */
export const toReadiness = (status: ReplicaStatus["status"]) =>
  status === "READY" ? status : "FAILED";

/** Returns a replica's fact as the API shows it. */
export const toReplicaView = (replica: ReplicaStatus): ReplicaStatus =>
  replicaState(replica) === "PENDING" ? { ...replica, status: "PENDING" } : replica;

/** Gives the real state of a replica, whose fact has the result of `toReadiness`. */
export function replicaState({
  status,
  phase,
}: Pick<ReplicaStatus, "status" | "phase">): "READY" | "PENDING" | "FAILED" {
  if (status === "READY") return status;
  return MAKING.has(phase) ? "PENDING" : "FAILED";
}

interface WithCompat {
  readonly status: string;
  readonly compat_status?: string | undefined;
}

const isStale = ({ status, compat_status }: WithCompat): boolean =>
  status === "READY" && compat_status === "STALE";

/** The state that people read. The API has the compatibility in a field of its own. */
export const describeReplicaState = (
  replica: Pick<ReplicaStatus, "status" | "phase" | "compat_status">,
) => (isStale(replica) ? "STALE" : replicaState(replica));

/** Like `describeReplicaState`, for a template or snapshot. */
export function describeStatus(saved: {
  readonly status: string;
  readonly replicas: readonly WithCompat[];
}): string {
  const ready = saved.replicas.filter(({ status }) => status === "READY");
  if (!isInService(saved) || !ready.some(isStale)) return saved.status;
  return ready.every(isStale) ? "STALE" : "PARTIALLY_STALE";
}

/** Reports whether a replica counts for the template's status: it serves, or is the wanted one. */
export const isCounted = (template: Generations, replica: ReplicaStatus): boolean =>
  replica.status === "READY" || replica.generation === wantedGeneration(template, replica.node_id);

/** True when it is not READY, needs a cleanup, or the last redo on its node failed. */
export const isFailedReplica = (replica: ReplicaStatus): boolean =>
  replica.status !== "READY" ||
  replica.cleanup_required === true ||
  replica.redo?.phase === "FAILED";

/** Placeholders for the nodes that should hold the template but have not started on it. */
export function pendingReplicas(
  template: TemplateRecord,
  begun: readonly ReplicaStatus[],
  findNode: (nodeId: string) => Pick<NodeFact, "node_ip"> | undefined,
): ReplicaStatus[] {
  if (template.status === "FAILED" || template.status === "DELETING") return [];
  const reported = new Set(begun.map((replica) => replica.node_id));
  return template.desired_nodes
    .filter((node_id) => !reported.has(node_id))
    .map((node_id) => ({
      node_id,
      node_ip: findNode(node_id)?.node_ip ?? "",
      instance_type: template.instance_type,
      status: "PENDING",
      phase: "PENDING",
      generation: wantedGeneration(template, node_id),
    }));
}
