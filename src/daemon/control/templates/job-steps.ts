/**
 * Executes the steps of `nextJobStep`. The first run of a job and the run of a new leader are the
 * same, because both take their steps from the records.
 */
import {
  type BuiltArtifact,
  type JobRecord,
  type JobWork,
  type ObservedArtifact,
  type ObservedJob,
  isActiveJob,
  nextJobStep,
} from "../../../domain/index.ts";
import { listReplicas } from "../records/records.ts";
import { runBuild } from "./job-build.ts";
import { convertImage } from "./job-image.ts";
import { awaitReplicas, registerReplicas } from "./job-replicas.ts";
import { addWorker, type JobRun } from "./job-run.ts";
import {
  defineImported,
  defineTemplate,
  planRedo,
  requestRedo,
  withinQuota,
} from "./job-template.ts";
import { claimTemplate, dropLateRedo } from "./redo.ts";

/** Runs the job to its end in one of the node's slots. @throws a step's error, or the signal's reason */
export async function runJobSteps(run: JobRun): Promise<void> {
  try {
    await run.turn.begin();
    run.signal.throwIfAborted();
    await catchUp(run);
    let observed = observe(run, undefined);
    while (observed !== undefined) {
      const step = nextJobStep(observed);
      if (step.name === "end") return;
      if (step.name === "fail") throw step.error;
      run.signal.throwIfAborted();
      run.deps.log.debug("job step", { job_id: run.jobId, step: step.name });
      const built = await execute(run, step, observed);
      observed = observe(run, step.name, built);
    }
  } finally {
    run.turn.end();
    run.progress.end();
  }
}

/** The catalog may lack writes of the previous leader. Reads from a quorum bring them in. */
async function catchUp({ records, jobId }: JobRun): Promise<void> {
  const job = await records.read("job", jobId);
  if (job !== undefined && isActiveJob(job)) await records.read("template", job.template_id);
}

/** Returns undefined if the job is gone. */
function observe(
  { deps, records, jobId }: JobRun,
  previous: ObservedJob["previous"],
  built?: BuiltArtifact,
): ObservedJob | undefined {
  const job = records.get("job", jobId);
  if (job === undefined) return undefined;
  const template = records.get("template", job.template_id);
  const observeArtifact = (id = ""): ObservedArtifact | undefined => {
    const record = records.get("artifact", id);
    return record && { record, isAvailable: deps.artifacts.isAvailable(record) };
  };
  return {
    job,
    template,
    jobArtifact: observeArtifact(job.artifact_id),
    templateArtifact: observeArtifact(template?.artifact_id),
    replicas: listReplicas(deps.catalog, job.template_id),
    isHealthy: (nodeId) => deps.nodes.get(nodeId)?.healthy === true,
    previous,
    built,
  };
}

/** @returns the artifact, if the step builds it */
async function execute(
  run: JobRun,
  step: JobWork,
  { job, template, templateArtifact }: ObservedJob,
): Promise<BuiltArtifact | undefined> {
  const { deps, records, jobId } = run;
  switch (step.name) {
    case "drop_late_redo":
      await dropLateRedo(records, job, template);
      break;
    case "report_restart":
      deps.jobLog.startAt(jobId, Date.parse(job.updated_at));
      run.log("warn", `continued in phase ${job.phase}`);
      break;
    case "begin": {
      const { nodeId } = deps.facts;
      const workers = addWorker(job, nodeId);
      await run.enter(step.phase, { runs: job.runs + 1, worked_by: nodeId, workers });
      break;
    }
    case "claim_template":
      // The request has done this already, to report a conflict at once.
      await claimTemplate(records, job.template_id, jobId);
      break;
    case "plan_redo":
      await planRedo(run, job);
      break;
    case "convert_image":
      await returnToPull(run, job);
      return convertImage(run);
    case "run_build":
      await returnToPull(run, job);
      return runBuild(run, job);
    case "define_template":
      await withinQuota(run, job, step.built.artifact, () => defineTemplate(run, job, step.built));
      break;
    case "define_imported":
      await withinQuota(run, job, step.artifact, () => defineImported(run, job, step.artifact));
      break;
    case "request_redo": {
      const artifact = step.rebuilt?.artifact ?? templateArtifact?.record;
      await withinQuota(run, job, artifact, () => requestRedo(run, job, step.rebuilt));
      break;
    }
    case "await_replicas":
      await awaitReplicas(run, job, () => observe(run, step.name));
      break;
    case "enter_phase":
      await run.enter(step.phase);
      break;
    case "report_loss":
      run.log("warn", "the only copy of the artifact was lost with its node: building it again");
      break;
    case "make_variants":
      await deps.variants.completeForJob(job, run);
      break;
    case "register":
      await registerReplicas(run, job);
      break;
  }
  return undefined;
}

async function returnToPull(run: JobRun, job: JobRecord): Promise<void> {
  if (job.phase !== "PULLING") await run.enter("PULLING");
}
