/**
 * Decides what to do about a replica on this node, from the template's record and the local state.
 * Pure.
 */
import {
  attemptAt,
  replicaState,
  wantedGeneration,
  type ArtifactRecord,
  type ReplicaStatus,
  type TemplateRecord,
} from "../../../domain/index.ts";

/**
 * `repair`: fetch the missing root filesystem and reuse the replica's own files.
 * `complete`: fetch the whole root filesystem below a replica that reads it on demand.
 * `abandon`: publish that an interrupted attempt is not continued.
 * `forget`: withdraw the fact of an interrupted attempt that is no longer wanted.
 */
export type ReplicaPlan =
  "make" | "repair" | "complete" | "abandon" | "forget" | "remove" | "nothing";

export interface ReplicaFacts {
  readonly nodeId: string;
  /** The template's record, if it wants a replica here. */
  readonly wanted: TemplateRecord | undefined;
  readonly artifact: ArtifactRecord | undefined;
  /** The fact that this node has published about the replica. */
  readonly replica: ReplicaStatus | undefined;
  /** The replica's files are here and usable. */
  readonly isMade: boolean;
  /** The replica's files are here, but can't be used now. */
  readonly isUnusable: boolean;
  /** A sandbox's snapshot is here that nobody has deleted. */
  readonly isKept: boolean;
  /** A function, because it has to read the disk. */
  readonly isInUse: () => boolean;
  /** For a snapshot: other nodes have its files. */
  readonly canFetch: boolean;
  /** For a snapshot: only the root filesystem below it is missing here, and other nodes have it. */
  readonly canRepair: boolean;
  /** This node has to hold the root filesystem whole, and so far reads it on demand. */
  readonly mustComplete: boolean;
  /** A sandbox waits for a replica of an on-demand template, and the existing one will not do. */
  readonly isAwaited: boolean;
  readonly retry: "none" | "later" | "due";
}

/**
 * Reports whether the replica was finished by a job that then failed and gave up its artifact. It
 * would keep that artifact on the disk for good. Failed attempts stay, because they record the
 * error.
 */
function isLeftOver(
  template: TemplateRecord,
  { replica, isMade, isUnusable }: ReplicaFacts,
): boolean {
  const { kind, status, artifact_released } = template;
  if (kind === "snapshot" || status !== "FAILED" || artifact_released !== true) return false;
  return isMade || isUnusable || replica?.phase === "READY" || replica?.phase === "CLEANING";
}

export function planReplica(sight: ReplicaFacts): ReplicaPlan {
  const { wanted: template, replica, isMade, isUnusable } = sight;
  if (template === undefined) {
    // A missing record does not mean a deletion. Data that exists only once waits for its record.
    const isHere = replica !== undefined || isMade || isUnusable;
    if (!isHere || sight.isKept) return "nothing";
    if (!sight.isInUse()) return "remove";
    // A sandbox that has moved here, or its copy, uses the template without a replica.
    const isInterrupted = replica !== undefined && replicaState(replica) === "PENDING";
    return isInterrupted && !isMade && !isUnusable ? "forget" : "nothing";
  }
  if (template.status === "DELETING") return "nothing";
  if (isLeftOver(template, sight)) return sight.isInUse() ? "nothing" : "remove";
  // A snapshot has a sandbox's memory, which can't be made again, only fetched.
  const isFrozen = template.kind === "snapshot";
  const whenMade = sight.mustComplete && sight.retry !== "later" ? "complete" : "nothing";
  if (isFrozen && isMade) return whenMade;
  if (sight.isAwaited && sight.artifact?.status === "READY") return "make";
  if (isFrozen && sight.canRepair) return sight.retry === "later" ? "nothing" : "repair";
  if (isFrozen && !sight.canFetch) return "nothing";
  const generation = wantedGeneration(template, sight.nodeId);
  if (replica?.status === "READY") {
    if (!isMade) return "make";
    if (replica.generation === generation) return whenMade;
  }
  const isFailed = attemptAt(replica, generation)?.phase === "FAILED";
  // A snapshot can only be fetched. That is tried once per start of the daemon, and on request.
  const isRequestedAgain = isFrozen && replica?.last_job_id !== template.job_id;
  // A restart forgets which attempts were to be repeated, and an on-demand image needs its copies.
  const isImageHolder =
    template.on_demand === true && template.desired_nodes.includes(sight.nodeId);
  const isFirst = (isFrozen || isImageHolder) && sight.retry === "none";
  if (isFailed && !isRequestedAgain && !isFirst && sight.retry !== "due") return "nothing";
  if (template.status === "FAILED" && !isFrozen) {
    return replica !== undefined && replicaState(replica) === "PENDING" ? "abandon" : "nothing";
  }
  return sight.artifact?.status === "READY" ? "make" : "nothing";
}
