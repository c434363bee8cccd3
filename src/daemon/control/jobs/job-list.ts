/** Keeps the order of jobs in lists, newest first, and limits their number. */
import {
  CLUSTER,
  LIMITS,
  isActiveJob,
  findSurplus,
  type Catalog,
  type JobRecord,
} from "../../../domain/index.ts";
import type { Row } from "../records/pages.ts";
import { DELETE, UNCHANGED, type Records } from "../records/records.ts";
import { SortedIndex } from "../records/sort-order.ts";

export interface JobList {
  /** Jobs behind `key`, newest first. */
  from(key?: string): Iterable<Row<JobRecord>>;
}

export function createJobList(catalog: Catalog): JobList {
  const index = new SortedIndex(
    [...catalog.list("job", { owner: CLUSTER })].flatMap(({ id, value }) =>
      value === undefined ? [] : [{ id, created_at: value.created_at }],
    ),
  );
  const getJob = (id: string) => catalog.get(CLUSTER, "job", id)?.value;
  catalog.subscribe(({ kind, id }) => {
    if (kind === "job") index.set(id, getJob(id)?.created_at);
  });
  return {
    *from(key) {
      for (const entry of index.from(key)) {
        const item = getJob(entry.id);
        if (item !== undefined) yield { key: entry.key, item };
      }
    },
  };
}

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
