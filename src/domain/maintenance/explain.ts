/** Explains why an artifact still exists, and why a template is not ready on a node. */
import { effectiveCompat } from "../guest/compat/compat.ts";
import { IMAGE_IS_LOST } from "../template/holders.ts";
import { wantedGeneration } from "../template/replica.ts";
import { startsOnDemand } from "../template/resolve.ts";
import { type ArtifactSight, type GcStep, keptUntil, remainingHolders } from "./gc.ts";
import type { NodeFact } from "../node/node-fact.ts";
import type { ReplicaStatus, TemplateRecord } from "../records/template-schema.ts";
import type { ArtifactRecord } from "../records/artifact-schema.ts";
import { storageState } from "../node/storage-state.ts";

const at = (unixSeconds: number): string => new Date(unixSeconds * 1_000).toISOString();
const plural = (count: number, word: string): string => `${count} ${word}${count === 1 ? "" : "s"}`;

/** Says in one line why the artifact still exists. */
export function explainArtifact(artifact: ArtifactRecord, sight: ArtifactSight): string {
  const { references, holders } = sight;
  if (references.length > 0) return `in use: ${plural(references.length, "reference")}`;
  switch (artifact.status) {
    case "PENDING":
    case "BUILDING":
      return sight.isBuilding
        ? `being built on ${artifact.builder?.node_id ?? "?"}`
        : "the node that built it has stopped";
    case "CLEANUP_PENDING": {
      const left = remainingHolders(artifact, holders);
      if (holders.length === 0) return "no copy is left; its record is removed next";
      if (left.length === 0) return `copies are being removed on ${holders.join(", ")}`;
      return `waiting for ${left.join(", ")} to remove its copy`;
    }
    default:
      return artifact.unreferenced_at === undefined
        ? "nothing refers to it; its grace period begins with the next pass"
        : `nothing refers to it; kept until ${at(keptUntil(artifact, sight))}`;
  }
}

/** Says why garbage collection would take that step. */
export function explainStep(step: GcStep, artifact: ArtifactRecord, sight: ArtifactSight): string {
  if (step === "renew") return "it is in use again";
  if (step === "lost") return "it is in use, but no copy is left";
  if (step === "release") return "nothing refers to it and its grace period is over";
  return explainArtifact(artifact, sight);
}

export interface ReplicaSight {
  readonly template: TemplateRecord;
  readonly artifact: ArtifactRecord | undefined;
  readonly node: NodeFact;
  readonly replica: ReplicaStatus | undefined;
  readonly isInScope: boolean;
  readonly holdsArtifact: boolean;
}

/** Says why a sandbox cannot start from the template on that node; blank when it can. */
export function explainReplica(sight: ReplicaSight): string {
  const { template, replica, node } = sight;
  if (!node.healthy) return "the node is down or cannot be reached";
  if (startsOnDemand(template, node) && replica?.phase !== "FAILED") {
    const isLost = template.last_error === IMAGE_IS_LOST && replica?.status !== "READY";
    return isLost ? IMAGE_IS_LOST : "";
  }
  if (!template.desired_nodes.includes(node.node_id)) return explainUnwanted(sight);
  const isCurrent = replica?.generation === wantedGeneration(template, node.node_id);
  // A replica of an earlier generation keeps serving during a redo.
  if (replica?.status === "READY") {
    if (effectiveCompat(replica, node) !== "STALE") return "";
    return "stale: made with versions that the node no longer has; it needs a redo";
  }
  if (replica?.kept === true) return replica.error_message ?? "its files cannot be used now";
  if (replica?.phase === "FAILED" && isCurrent) {
    return `${replica.last_error_phase ?? "a step"} failed: ${replica.error_message ?? "unknown"}`;
  }
  if (template.status === "FAILED") return `the template has failed: ${template.last_error}`;
  return explainWaiting(sight, isCurrent);
}

function explainUnwanted({ template, node, isInScope }: ReplicaSight): string {
  if (!isInScope) return "the node is outside of the template's distribution scope";
  if (node.drained) return "the node is drained";
  if (template.status === "FAILED") return `the template has failed: ${template.last_error}`;
  if (template.on_demand === true) return "it can start here when its holders are ready";
  return "the template has not been assigned to the node yet";
}

function explainWaiting(sight: ReplicaSight, isCurrent: boolean): string {
  const { artifact, node, replica, holdsArtifact } = sight;
  if (artifact?.status !== "READY") return `its artifact is ${artifact?.status ?? "gone"}`;
  const { mode } = node.storage;
  const isFull = mode === "reject" || mode === "delete_only";
  if (!holdsArtifact && isFull)
    return `the node's storage is ${mode} (${storageState(node.storage)})`;
  if (replica === undefined || !isCurrent) return "the node has not started on it";
  return `in progress: ${replica.phase}`;
}
