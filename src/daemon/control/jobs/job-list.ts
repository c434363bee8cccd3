/** Keeps the order of jobs in lists, newest first, and limits their number. */
import {
  ONLY_KEY,
  defineIndex,
  LIMITS,
  isActiveJob,
  findSurplus,
  type Catalog,
  type JobRecord,
} from "../../../domain/index.ts";
import { listNewestFirst, toAgeKey, type Row } from "../records/pages.ts";
import { DELETE, UNCHANGED, type Records } from "../records/records.ts";

interface Selection {
  readonly template_id?: string | undefined;
  readonly project?: string | undefined;
}

export interface JobList {
  /** Jobs behind `key`, newest first. @param selection leaves out most jobs that do not match it */
  from(key?: string, selection?: Selection): Iterable<Row<JobRecord>>;
}

/** The most selective key is the first. */
const toKeys = ({ template_id, project }: Selection): string[] =>
  [template_id && `template ${template_id}`, project && `project ${project}`]
    .flatMap((key) => key || [])
    .concat(ONLY_KEY);

const JOBS_BY_AGE = defineIndex("job", toKeys, {
  getPosition: ({ created_at, job_id }) => toAgeKey(created_at, job_id),
});

export const createJobList = (catalog: Catalog): JobList => ({
  from: (key, selection = {}) =>
    listNewestFirst(
      (position) => catalog.index(JOBS_BY_AGE).findBefore(toKeys(selection)[0], position),
      key,
    ),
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
