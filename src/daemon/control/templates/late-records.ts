/**
 * Ends templates whose record has appeared after the end of their job. A write that only a minority
 * of the voters had accepted is completed by the next node that reads it from one of them, however
 * late. No job would work on such a record, and a PENDING template can't be deleted.
 */
import {
  CLUSTER,
  afterFailure,
  claimDeletion,
  isActiveJob,
  type Catalog,
  type DeletionClaim,
  type TemplateRecord,
} from "../../../domain/index.ts";
import { listTemplateJobs } from "../jobs/find-jobs.ts";
import { listReplicas, type Records } from "../records/records.ts";

/**
 * Fails the template if its job has ended. If a user has deleted the failed build meanwhile, the
 * record gets a claim, so that it is deleted the usual way.
 * @throws AppError no_quorum
 */
export async function endLateRecord(
  { catalog, records }: { readonly catalog: Catalog; readonly records: Records },
  { template_id: id, job_id: jobId }: TemplateRecord,
  newClaim: () => DeletionClaim,
): Promise<void> {
  if (jobId === undefined) return;
  const known = records.get("job", jobId);
  if (known !== undefined && isActiveJob(known)) return;
  // A job writes its template before its own end, so the record's state is final after this read.
  const job = await records.read("job", jobId);
  if (job !== undefined && isActiveJob(job)) return;
  const claim = newClaim();
  const { at } = claim;
  // Only a tombstone shows a deletion. A job that is merely missing may be lost.
  const isDeleted =
    catalog.get(CLUSTER, "job", jobId) !== undefined && listTemplateJobs(records, id).length === 0;
  const message = job?.error_message || "the job that created the template has ended";
  await records.update("template", id, (current) => {
    if (current?.status !== "PENDING" || current.job_id !== jobId) return undefined;
    if (job !== undefined) {
      const isFresh = job.artifact_fresh === true;
      return afterFailure(current, job, listReplicas(catalog, id), { message, at, isFresh });
    }
    const failed = { ...current, status: "FAILED", last_error: message, updated_at: at } as const;
    if (!isDeleted || current.protected === true) return failed;
    return claimDeletion(failed, claim, () => false);
  });
}
