/**
 * Cancels jobs: the request is written to the job's record, and the node that works on the job ends
 * it.
 */
import {
  AppError,
  assertActiveJob,
  isActiveJob,
  isAppError,
  timestampNow,
  type JobRecord,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { jobEnd } from "./job-end.ts";

/**
 * A running job ends quickly after the request. The job of a dead leader ends only with the
 * leader's session.
 */
const CANCEL_WAIT_MS = 15_000;

export interface CancelDeps extends NodeDeps<"clock" | "catalog" | "records"> {
  /** Resolves when this node has finished its work on the job. */
  readonly settled: (jobId: string) => Promise<void>;
}

/** @throws AppError job_not_found, job_not_active, no_quorum */
export type CancelJob = (jobId: string, actor: string) => Promise<void>;

export function createCancelJob(deps: CancelDeps): CancelJob {
  const { records, clock, settled } = deps;
  const withCancelRequest = (job: JobRecord, actor: string): JobRecord => ({
    ...job,
    cancel_requested: true,
    cancelled_by: actor,
    updated_at: timestampNow(clock),
  });

  return async (id, actor) => {
    const job = records.get("job", id);
    if (job === undefined)
      throw new AppError("job_not_found", `job ${JSON.stringify(id)} not found`);
    assertActiveJob(job);
    await records.update("job", id, (current) =>
      current === undefined || !isActiveJob(current)
        ? undefined
        : withCancelRequest(current, actor),
    );
    // The template's leader ends the job. If there can be no leader now, the request stays in the
    // record.
    await jobEnd(deps, job, CANCEL_WAIT_MS).catch((error: unknown) => {
      if (!isAppError(error, "job_not_found")) throw error;
    });
    await settled(id);
  };
}
