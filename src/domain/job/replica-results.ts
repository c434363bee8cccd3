/** Derives a job's progress and result, and its template's status, from the replicas' facts. */
import type { JobRecord } from "../records/job-schema.ts";
import type { ReplicaStatus, TemplateRecord } from "../records/template-schema.ts";
import { statusFromReplicas } from "../records/template.ts";
import { giveUpRedo } from "../template/redo.ts";
import { attemptAt, isCounted, wantedGeneration } from "../template/replica.ts";

export interface ObservedReplicas {
  readonly replicas: readonly ReplicaStatus[];
  readonly isHealthy: (nodeId: string) => boolean;
}

/** Counts the job's nodes, each by the generation that was requested from it. */
export interface ReplicaProgress {
  readonly expected: number;
  /** Nodes that have the artifact, or have ended. */
  readonly delivered: number;
  readonly ended: number;
  /** Every node has ended without the artifact, so no replica was begun. */
  readonly isUndelivered: boolean;
  /** The message of a node that waits for disk space before it boots the guest. */
  readonly spaceWait: string | undefined;
}

const listTargets = (job: JobRecord, template: TemplateRecord): readonly string[] =>
  job.target_nodes ?? template.desired_nodes;

export function getReplicaProgress(
  job: JobRecord,
  template: TemplateRecord,
  { replicas, isHealthy }: ObservedReplicas,
): ReplicaProgress {
  const byNode = new Map(replicas.map((replica) => [replica.node_id, replica]));
  const targets = listTargets(job, template);
  let delivered = 0;
  let ended = 0;
  let undelivered = 0;
  let spaceWait: string | undefined;
  for (const node of targets) {
    const attempt = attemptAt(byNode.get(node), wantedGeneration(template, node));
    const phase = attempt?.phase ?? "DISTRIBUTING";
    // The job does not wait for a node that is down. That node catches up when it returns.
    const hasEnded = phase === "READY" || phase === "FAILED" || !isHealthy(node);
    if (hasEnded || phase !== "DISTRIBUTING") delivered++;
    if (hasEnded) {
      ended++;
      if (attempt === undefined || attempt.last_error_phase === "DISTRIBUTING") undelivered++;
    } else if (attempt?.error_code === "disk_space_low") {
      spaceWait ??= attempt.error_message;
    }
  }
  const expected = targets.length;
  const isUndelivered = expected > 0 && undelivered === expected;
  return { expected, delivered, ended, isUndelivered, spaceWait };
}

/** A replica's errors that the job passes on, because its caller can try again later. */
const SPACE_ERRORS = ["disk_space_low", "storage_not_writable"] as const;

/** Returns the result of the job's nodes, each for the generation that was requested from it. */
export function getJobResult(
  job: JobRecord,
  template: TemplateRecord,
  replicas: readonly ReplicaStatus[],
) {
  const requested = replicas.flatMap((replica) => {
    const attempt = attemptAt(replica, wantedGeneration(template, replica.node_id));
    if (attempt === undefined) return [];
    const status = attempt.phase === "READY" ? "READY" : "FAILED";
    const { error_code, error_message = "" } = attempt;
    return [{ node_id: replica.node_id, status, error_code, error_message }];
  });
  const found = statusFromReplicas(listTargets(job, template), requested);
  const cause = requested.find(({ error_message }) => error_message === found.error)?.error_code;
  return {
    ...found,
    code: SPACE_ERRORS.find((code) => code === cause) ?? ("snapshot_failed" as const),
  };
}

/**
 * Returns the status over all nodes that should have a replica. Replicas in service count in any
 * generation.
 */
export const getTemplateStatus = (template: TemplateRecord, replicas: readonly ReplicaStatus[]) =>
  statusFromReplicas(
    template.desired_nodes,
    replicas.filter((replica) => isCounted(template, replica)),
  );

/**
 * Returns the template's record after a failed job, or undefined if it stays unchanged. After a
 * failed redo the existing replicas stay, and no more are requested.
 */
export function afterFailure(
  template: TemplateRecord,
  job: JobRecord,
  replicas: readonly ReplicaStatus[],
  { message, at, isFresh }: { message: string; at: string; isFresh: boolean },
): TemplateRecord | undefined {
  const isRedo = job.operation === "REDO";
  const isOwn = template.job_id === job.job_id && (!isRedo || template.status !== "DELETING");
  if (!isOwn || (!isRedo && template.status !== "PENDING")) return undefined;
  const kept = isRedo ? giveUpRedo(template, replicas, job.generation) : template;
  // The redo has not taken the artifact back. A replica that is left over may have lost its files.
  if (template.status === "FAILED") return kept;
  const found = isRedo ? getTemplateStatus(kept, replicas) : undefined;
  if (found !== undefined && found.status !== "FAILED") {
    return { ...kept, status: found.status, last_error: found.error, updated_at: at };
  }
  if (template.status !== "PENDING") return kept;
  const released = isFresh ? { artifact_released: true } : {};
  return { ...kept, ...released, status: "FAILED", last_error: message, updated_at: at };
}
