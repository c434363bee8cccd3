/** Decides the state in which a failed job leaves its template. Pure. */
import {
  giveUpRedo,
  type JobRecord,
  type ReplicaStatus,
  type TemplateRecord,
} from "../../../domain/index.ts";
import { templateStatus } from "./job-replicas.ts";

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
  const found = isRedo ? templateStatus(kept, replicas) : undefined;
  if (found !== undefined && found.status !== "FAILED") {
    return { ...kept, status: found.status, last_error: found.error, updated_at: at };
  }
  if (template.status !== "PENDING") return kept;
  const released = isFresh ? { artifact_released: true } : {};
  return { ...kept, ...released, status: "FAILED", last_error: message, updated_at: at };
}
