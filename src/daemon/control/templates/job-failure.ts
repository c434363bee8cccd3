/** Decides what becomes of a job whose run has ended with an error: it waits, moves or fails. */
import {
  afterFailure,
  backoffMs,
  errorText,
  isActiveJob,
  isAppError,
  toErrorCode,
  type JobRecord,
} from "../../../domain/index.ts";
import { failJob } from "../jobs/job-record.ts";
import { listReplicas } from "../records/records.ts";
import { endWith, leftToOthers } from "./job-capacity.ts";
import type { JobRun } from "./job-run.ts";
import { dropLateRedo } from "./redo.ts";

/** Reasons to stop a run and leave the job to the next leader, which may be this node. */
const PARKED = new Set(["daemon_draining", "leadership_lost", "fenced", "no_quorum"]);

const FAILURE_RETRY = { firstMs: 200, maxMs: 10_000 };

/**
 * @param job the record from before the run
 * @param stopping aborted when the daemon stops
 * @throws the error, if the next leader has to continue the job
 */
export async function endFailedRun(
  run: JobRun,
  job: JobRecord,
  thrown: unknown,
  stopping: AbortSignal,
): Promise<void> {
  const { deps, records, jobId, signal } = run;
  // When a step was aborted, the reason for the abort matters, not the error that it caused.
  const error: unknown = signal.aborted ? signal.reason : thrown;
  if (isAppError(error) && PARKED.has(error.code)) throw error;
  if (isAppError(error, "project_suspended")) return suspend(run);
  if (await leaveToOthers(run, error)) return deps.leaderships.release(job.template_id);
  deps.log.warn("job failed", { job_id: jobId, template_id: job.template_id, err: error });
  // Removes scratch files before the job ends, because a finished job leaves nothing behind.
  await run.dropScratch();
  await fail(run, endWith(records.get("job", jobId) ?? job, error, deps.nodes), stopping);
}

/** Leaves the job in its phase until its project is resumed. */
async function suspend(run: JobRun): Promise<void> {
  run.log("warn", "waiting for the resume of its suspended project");
  await run.records.update("job", run.jobId, (job) => {
    if (job === undefined || !isActiveJob(job)) return undefined;
    return { ...job, suspended_runs: (job.suspended_runs ?? 0) + 1 };
  });
}

/** Returns true if the job is left to other nodes, because one of them may have the capacity. */
async function leaveToOthers(run: JobRun, error: unknown): Promise<boolean> {
  const { records, jobId } = run;
  const { nodes } = run.deps;
  if (leftToOthers(records.get("job", jobId), error, nodes) === undefined) return false;
  const job = await records.update("job", jobId, (current) => leftToOthers(current, error, nodes));
  if (job?.no_room_on?.includes(nodes.self) !== true) return false;
  run.log("warn", `left to another node: ${errorText(error)}`);
  return true;
}

/**
 * Ends the job as FAILED, and keeps trying while the record can't be written.
 * @throws the last error when the leadership has ended or the daemon stops
 */
async function fail(run: JobRun, error: unknown, stopping: AbortSignal): Promise<void> {
  const message = errorText(error);
  run.log("error", message);
  for (let attempt = 1; ; attempt++) {
    try {
      await storeFailure(run, message, toErrorCode(error));
      return;
    } catch (cause) {
      if (!isAppError(cause) || !cause.row.retryable || !run.leadership.isValid()) throw cause;
      await run.deps.clock.sleep(backoffMs(FAILURE_RETRY, attempt), { signal: stopping });
    }
  }
}

async function storeFailure(run: JobRun, message: string, code: string): Promise<void> {
  const { records, jobId } = run;
  const { artifacts, catalog } = run.deps;
  const job = records.get("job", jobId);
  if (job === undefined || !isActiveJob(job)) return;
  const at = run.now();
  const isFresh = job.artifact_fresh === true;
  const replicas = listReplicas(catalog, job.template_id);
  const template = await records.update(
    "template",
    job.template_id,
    (current) => current && afterFailure(current, job, replicas, { message, at, isFresh }),
  );
  // A new artifact that no template uses is removed with the job.
  const isUseless = isFresh && (template === undefined || template.status === "FAILED");
  // Happens before the job's end is visible, because a finished job leaves nothing behind.
  if (isUseless && job.artifact_id !== undefined) {
    await records.update(
      "job",
      jobId,
      (current) => current && { ...current, artifact_released: true },
    );
    await artifacts.release(job.artifact_id, { isUrgent: true });
  }
  if (await dropLateRedo(records, job, template)) return;
  const event = code === "job_cancelled" ? "cancel" : "fail";
  await records.update("job", jobId, (current) => {
    if (current === undefined || !isActiveJob(current)) return undefined;
    return {
      ...failJob(current, event, { message, code }, at),
      template_status: template?.status ?? "FAILED",
      artifact_status: records.get("artifact", job.artifact_id ?? "")?.status ?? "FAILED",
    };
  });
}
