import {
  AppError,
  isActiveJob,
  timeLimitMs,
  type Catalog,
  type Clock,
  type JobRecord,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Records } from "../records/records.ts";
import { listTemplateJobs } from "./find-jobs.ts";

/**
 * Waits until the job has ended, but at most `waitMs` milliseconds, and returns the job as it is
 * then.
 * @throws AppError job_not_found when the job was deleted with its template; the signal's reason
 */
export async function jobEnd(
  deps: {
    readonly catalog: Pick<Catalog, "subscribe">;
    readonly records: Pick<Records, "get">;
    readonly clock: Pick<Clock, "sleep">;
  },
  job: JobRecord,
  waitMs: number,
  signal?: AbortSignal,
): Promise<JobRecord> {
  const { catalog, records, clock } = deps;
  const over = new AbortController();
  const { job_id: jobId } = job;
  const current = (): JobRecord => {
    const known = records.get("job", jobId);
    if (known !== undefined) return known;
    throw new AppError("job_not_found", `job ${jobId} was deleted together with its template`);
  };
  const isUnderWay = () => {
    const known = records.get("job", jobId);
    return known !== undefined && isActiveJob(known);
  };
  const unsubscribe = catalog.subscribe(({ kind, id }) => {
    if (kind === "job" && id === jobId && !isUnderWay()) over.abort();
  });
  try {
    if (!isUnderWay()) return current();
    const either = signal === undefined ? over.signal : AbortSignal.any([over.signal, signal]);
    await clock.sleep(waitMs, { signal: either }).catch(() => undefined);
    signal?.throwIfAborted();
    return current();
  } finally {
    unsubscribe();
  }
}

/** Like `jobEnd`, for as long as the job may take. The job's time in the queue does not count. */
export async function jobEndInTime(
  deps: Parameters<typeof jobEnd>[0],
  job: JobRecord,
  signal?: AbortSignal,
): Promise<JobRecord> {
  const later = await jobEnd(deps, job, timeLimitMs(job), signal);
  const wasQueued = job.status === "PENDING" && isActiveJob(later);
  return wasQueued ? jobEndInTime(deps, later, signal) : later;
}

export interface RedoDeps extends NodeDeps<"clock" | "catalog" | "records"> {
  /** Starts a redo, and returns the id of its job. */
  readonly redo: (templateId: string) => Promise<string>;
}

/**
 * Starts a redo unless the template has an active job, and waits for the job's end.
 * @returns the reason why the job has failed, or blank
 */
export async function awaitRedo(deps: RedoDeps, id: string, signal: AbortSignal): Promise<string> {
  const { records, redo } = deps;
  let job = listTemplateJobs(records, id).find(isActiveJob) ?? records.get("job", await redo(id));
  while (job !== undefined && isActiveJob(job)) job = await jobEnd(deps, job, 60_000, signal);
  return job?.error_message ?? "";
}
