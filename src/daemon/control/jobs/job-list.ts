/** Keeps the order of jobs in lists, newest first, and limits their number. */
import {
  ONLY_KEY,
  defineIndex,
  selectIf,
  LIMITS,
  isActiveJob,
  findSurplus,
  type Catalog,
  type JobRecord,
} from "../../../domain/index.ts";
import { listNewestFirst, toAgeKey, type Row } from "../records/pages.ts";
import { DELETE, UNCHANGED, type Records } from "../records/records.ts";

export interface JobList {
  /** Jobs behind `key`, newest first. */
  from(key?: string): Iterable<Row<JobRecord>>;
}

const JOBS_BY_AGE = defineIndex("job", () => selectIf(true), {
  getPosition: ({ created_at, job_id }) => toAgeKey(created_at, job_id),
});

export const createJobList = (catalog: Catalog): JobList => ({
  from: (key) =>
    listNewestFirst((position) => catalog.index(JOBS_BY_AGE).findBefore(ONLY_KEY, position), key),
});

/** Deletes the oldest finished jobs above each project's share. @returns how many */
export async function trimJobs(records: Records): Promise<number> {
  const ended = [...records.list("job")]
    .filter((job) => !isActiveJob(job))
    .sort((a, b) => (a.updated_at < b.updated_at ? -1 : 1));
  // A redo that has not begun would take the absence of its failed job for a deletion.
  const old = findSurplus(ended, LIMITS.endedJobsKept, (job) => job.project).filter(
    ({ retried_by = "" }) => records.get("job", retried_by)?.status !== "PENDING",
  );
  for (const job of old) {
    await records.update("job", job.job_id, (current) => (current ? DELETE : UNCHANGED));
  }
  return old.length;
}
