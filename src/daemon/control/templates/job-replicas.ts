/** The steps of a template's job that wait for the replicas, and derive the result from them. */
import {
  AppError,
  type JobRecord,
  type ObservedJob,
  dropUnused,
  getJobResult,
  getReplicaProgress,
  getTemplateStatus,
  nextJobStep,
  withAgentVersion,
} from "../../../domain/index.ts";
import { finishJob } from "../jobs/job-record.ts";
import { listReplicas } from "../records/records.ts";
import type { JobRun } from "./job-run.ts";
import { claimTags, claimTemplateName } from "./tags.ts";

/**
 * Publishes the replicas' progress until another step is due.
 * @param observe returns undefined if the job is gone
 * @throws the signal's reason
 */
export async function awaitReplicas(
  { deps, records, signal, turn, progress }: JobRun,
  job: JobRecord,
  observe: () => ObservedJob | undefined,
): Promise<void> {
  let wake: () => void = () => undefined;
  const artifactId = records.get("template", job.template_id)?.artifact_id;
  const unsubscribe = deps.catalog.subscribe((entry) => {
    // A change may also say that a node no longer holds the artifact.
    if (entry.id === job.template_id || entry.id === artifactId) wake();
  });
  const unwatch = deps.nodes.onChange(() => wake());
  const onAbort = () => wake();
  signal.addEventListener("abort", onAbort);
  try {
    await turn.withWaiter(async (waiter) => {
      for (;;) {
        const changed = new Promise<void>((resolve) => (wake = resolve));
        signal.throwIfAborted();
        const observed = observe();
        if (observed?.template === undefined) return;
        const { ended, expected, spaceWait } = getReplicaProgress(
          observed.job,
          observed.template,
          observed,
        );
        progress.replicas(ended, expected);
        if (nextJobStep(observed).name !== "await_replicas") return;
        if (spaceWait === undefined) await waiter.resume();
        else waiter.pause({ reason: "disk_space", message: spaceWait });
        await changed;
      }
    });
  } finally {
    unsubscribe();
    unwatch();
    signal.removeEventListener("abort", onAbort);
  }
}

/**
 * @throws AppError snapshot_failed, disk_space_low, storage_not_writable when no node has a
 * replica; the job then stays in the phase in which they have failed
 */
export async function registerReplicas(run: JobRun, job: JobRecord): Promise<void> {
  const { deps, records, jobId } = run;
  const template = records.get("template", job.template_id);
  if (template === undefined) throw new AppError("template_not_found", "the template was deleted");
  const replicas = listReplicas(deps.catalog, job.template_id);
  const { status, ready, failed, error, code } = getJobResult(job, template, replicas);
  const counts = { ready_node_count: ready, failed_node_count: failed };
  if (status === "FAILED") {
    await records.update("job", jobId, (current) => current && { ...current, ...counts });
    throw new AppError(code, error);
  }
  await run.enter("REGISTERING");
  // A template's names do not belong to the template's leadership.
  await claimTags(deps.records, job, run.now());
  const warning = await claimTemplateName(deps.records, job, template, run.now());
  if (warning !== "") run.log("warn", warning);
  const at = run.now();
  const overall = getTemplateStatus(template, replicas);
  await records.update("template", job.template_id, (current) => {
    if (current === undefined) return undefined;
    const { request, differing } = withAgentVersion(current.request, replicas);
    if (differing.length > 0)
      run.log(
        "warn",
        `some replicas contain another version of the agent: ${differing.join(", ")}`,
      );
    return dropUnused({
      ...current,
      request,
      status: overall.status,
      last_error: overall.error,
      updated_at: at,
    });
  });
  await records.update("job", jobId, (current) => {
    // The change may meet an earlier attempt of itself.
    if (current === undefined || current.status === "READY") return undefined;
    return { ...finishJob(current, run.now()), ...counts, template_status: overall.status };
  });
  run.log("info", `template ${job.template_id} is ${overall.status}`);
}
