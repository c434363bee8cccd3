import {
  JOBS_BY_TEMPLATE,
  AppError,
  isActiveJob,
  type ErrorCode,
  type JobRecord,
} from "../../../domain/index.ts";
import type { Records } from "../records/records.ts";

/** The template's jobs, newest first. */
export const listTemplateJobs = (
  records: Pick<Records, "index">,
  templateId: string,
): JobRecord[] =>
  records
    .index(JOBS_BY_TEMPLATE)
    .list(templateId)
    .sort((a, b) => b.attempt_no - a.attempt_no || (a.created_at < b.created_at ? 1 : -1));

/**
 * Returns when a template was requested, by its first job. Its record gets this time as well, so
 * that its position in lists stays the same when the record is created.
 */
export const firstRequestedAt = (jobs: readonly JobRecord[]): string | undefined =>
  jobs.map(({ created_at }) => created_at).sort()[0];

/** Says why a template has no record: its job is still running, or has failed. */
export function withoutRecord(
  records: Pick<Records, "index">,
  templateId: string,
  code: ErrorCode = "template_not_found",
): AppError {
  const [job] = listTemplateJobs(records, templateId);
  const why =
    job === undefined || isActiveJob(job)
      ? "is still being created by its job"
      : `was not created: ${job.error_message}`;
  return new AppError(code, `template ${templateId} ${why}`);
}
