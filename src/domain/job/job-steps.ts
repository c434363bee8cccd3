/** Decides the steps of a template's job. `control/templates/job-steps.ts` executes them. */
import { AppError } from "../base/errors.ts";
import { parseReservedBuild } from "../build/build-request.ts";
import { isFromImage } from "../loss/loss.ts";
import type { ArtifactRecord } from "../records/artifact-schema.ts";
import type { JobRecord } from "../records/job-schema.ts";
import { isActiveJob, type JobPhase } from "../records/job.ts";
import type { TemplateRecord } from "../records/template-schema.ts";
import { getReplicaProgress, type ObservedReplicas } from "./replica-results.ts";

/** Limit of runs. A job that never ends probably crashes the daemon each time. */
export const MAX_JOB_RUNS = 8;

/** The phases in which a job has no finished artifact. */
export const BUILDING_PHASES: readonly JobPhase[] = ["PULLING", "UNPACKING", "BUILDING_EXT4"];

export interface BuiltArtifact {
  readonly artifact: ArtifactRecord;
  /** False if the artifact existed before the job. */
  readonly fresh: boolean;
}

/** A step that works on an active job. */
export type JobWork =
  /** Removes a redo that came after the deletion of its template, or after another redo. */
  | { readonly name: "drop_late_redo" }
  /** Logs that an earlier run was interrupted. */
  | { readonly name: "report_restart" }
  /** Counts the run, and names this node as the job's worker. */
  | { readonly name: "begin"; readonly phase: JobPhase }
  /** Keeps deletions and other redos from the template. */
  | { readonly name: "claim_template" }
  /** Stores the nodes and the generation of a redo. */
  | { readonly name: "plan_redo" }
  /** Pulls the image, and converts it to the artifact. */
  | { readonly name: "convert_image" }
  /** Makes the artifact from the steps of a build. */
  | { readonly name: "run_build" }
  /** Writes the template's record, which requests the replicas. */
  | { readonly name: "define_template"; readonly built: BuiltArtifact }
  /** Writes the template's record from the definition of an import or a prepared request. */
  | { readonly name: "define_imported"; readonly artifact: ArtifactRecord }
  /** Requests a new generation of the replicas. */
  | { readonly name: "request_redo"; readonly rebuilt?: BuiltArtifact }
  /** Publishes the replicas' progress until another step is due. */
  | { readonly name: "await_replicas" }
  /** Stores the phase that the replicas have reached. */
  | { readonly name: "enter_phase"; readonly phase: JobPhase }
  /** Logs that the artifact has to be built again. */
  | { readonly name: "report_loss" }
  /** Makes the templates for the cluster's other architectures. */
  | { readonly name: "make_variants" }
  /** Gives the template its name and its status, and ends the job. */
  | { readonly name: "register" };

export type JobStep =
  | JobWork
  | { readonly name: "fail"; readonly error: AppError }
  /** The job has ended, or is gone. */
  | { readonly name: "end" };

export interface ObservedArtifact {
  readonly record: ArtifactRecord;
  /** The artifact is READY, and a node that is up has its file. */
  readonly isAvailable: boolean;
}

export interface ObservedJob extends ObservedReplicas {
  readonly job: JobRecord;
  readonly template: TemplateRecord | undefined;
  /** The artifact that the job names. */
  readonly jobArtifact: ObservedArtifact | undefined;
  /** The artifact that the template names. */
  readonly templateArtifact: ObservedArtifact | undefined;
  /** The latest step of this run. A new leader begins without one, and has only the records. */
  readonly previous: JobWork["name"] | undefined;
  /** The result of the previous step, if that step has built the artifact. */
  readonly built?: BuiltArtifact | undefined;
}

export const cancelledError = (job: Pick<JobRecord, "cancelled_by">): AppError =>
  new AppError("job_cancelled", `the job was cancelled by ${job.cancelled_by ?? "an operator"}`);

const fail = (error: AppError): JobStep => ({ name: "fail", error });

export function nextJobStep(observed: ObservedJob): JobStep {
  const { job, template, previous } = observed;
  if (!isActiveJob(job)) return { name: "end" };
  const isRedo = job.operation === "REDO";
  switch (previous) {
    case undefined:
      return isRedo && template === undefined ? { name: "drop_late_redo" } : admitRun(observed);
    case "drop_late_redo":
      return admitRun(observed);
    case "report_restart":
      return beginRun(observed);
    case "begin":
      return isRedo ? { name: "claim_template" } : continueCreation(observed);
    case "claim_template":
      if (template !== undefined && job.target_nodes === undefined) return { name: "plan_redo" };
      return continueRedo(observed);
    case "plan_redo":
      return continueRedo(observed);
    case "report_loss":
      return buildArtifact(observed);
    case "convert_image":
    case "run_build":
      return requestReplicas(observed);
    case "define_template":
    case "define_imported":
    case "request_redo":
    case "enter_phase":
      return { name: "await_replicas" };
    case "await_replicas":
      return followReplicas(observed);
    case "make_variants":
      return { name: "register" };
    case "register":
      return { name: "end" };
  }
}

function admitRun(observed: ObservedJob): JobStep {
  const { job, template } = observed;
  if (job.cancel_requested === true) return fail(cancelledError(job));
  // The previous leader had begun to fail the job, so no node makes replicas for it any more.
  if (job.operation !== "REDO" && template?.status === "FAILED" && template.job_id === job.job_id)
    return fail(new AppError("job_interrupted", template.last_error || "the job has failed"));
  if (parseReservedBuild(job) !== undefined)
    return fail(new AppError("job_deadline_exceeded", "the steps of the build were never sent"));
  const interruptedRuns = job.runs - (job.no_room_on?.length ?? 0) - (job.suspended_runs ?? 0);
  if (interruptedRuns >= MAX_JOB_RUNS) {
    const message = `the job was started ${job.runs} times and never finished`;
    return fail(new AppError("job_interrupted", message));
  }
  return job.runs > 0 ? { name: "report_restart" } : beginRun(observed);
}

function beginRun(observed: ObservedJob): JobStep {
  const { job } = observed;
  const keepsPhase = job.operation === "COMMIT" || job.operation === "REDO";
  if (keepsPhase || findFinishedArtifact(observed) !== undefined)
    return { name: "begin", phase: job.phase };
  // A conversion streams from the pull, so every phase before the artifact begins there. Complete
  // blobs and artifacts are not fetched or built again.
  const error = findMissingSource(observed);
  return error === undefined ? { name: "begin", phase: "PULLING" } : fail(error);
}

function findFinishedArtifact({ job, jobArtifact }: ObservedJob): ArtifactRecord | undefined {
  if (BUILDING_PHASES.includes(job.phase) || jobArtifact?.isAvailable !== true) return undefined;
  return jobArtifact.record;
}

function continueCreation(observed: ObservedJob): JobStep {
  const { job, template } = observed;
  // The sandbox's node has made the artifact, and has written the template's record.
  if (job.operation === "COMMIT") return { name: "await_replicas" };
  const artifact = findFinishedArtifact(observed);
  if (artifact === undefined) return buildArtifact(observed);
  if (job.definition !== undefined) return { name: "define_imported", artifact };
  // The record of the template is written before the job leaves this phase and counts its nodes.
  if (template !== undefined && job.phase !== "GENERATING_JSON") return { name: "await_replicas" };
  return { name: "define_template", built: { artifact, fresh: job.artifact_fresh === true } };
}

/** A redo builds the artifact only if it is missing. */
function continueRedo(observed: ObservedJob): JobStep {
  if (observed.templateArtifact?.isAvailable === true) return { name: "request_redo" };
  return buildArtifact(observed);
}

function buildArtifact(observed: ObservedJob): JobStep {
  const error = findMissingSource(observed);
  if (error !== undefined) return fail(error);
  return { name: observed.job.build === undefined ? "convert_image" : "run_build" };
}

/** Returns the reason why the artifact cannot be built, if there is one. */
function findMissingSource(observed: ObservedJob): AppError | undefined {
  const { job } = observed;
  const lost = `no node that is up holds the root filesystem of ${job.template_id}`;
  const details = { meta: { artifact_id: job.artifact_id } };
  if (job.operation !== "REDO") {
    // Imports, commits and prepared requests have no image to build from.
    if (job.request !== undefined) return undefined;
    const message = `${lost} any more: create the template again`;
    return new AppError("artifact_source_missing", message, details);
  }
  const refuse = (why: string) => new AppError("redo_not_allowed", `${lost}, and ${why}`, details);
  if (job.memory_only === true) return refuse("the redo was limited to its memory");
  if (!knowsImage(observed)) return refuse("source_image_ref is required to build it again");
  return undefined;
}

/** When a template's first job is no longer kept, the artifact's record still names the image. */
function knowsImage({ job, template, templateArtifact }: ObservedJob): boolean {
  if (job.request !== undefined) return job.request.source_image_ref !== undefined;
  if (template === undefined || templateArtifact === undefined) return false;
  return isFromImage(template, templateArtifact.record);
}

function requestReplicas({ job, template, built }: ObservedJob): JobStep {
  if (built === undefined) return fail(new AppError("internal", "the build has no result"));
  // The redo of a build that has failed before the template's record creates that record.
  const hadRecord = template !== undefined || job.of_template === true;
  if (job.operation === "REDO" && hadRecord) return { name: "request_redo", rebuilt: built };
  return { name: "define_template", built };
}

function followReplicas(observed: ObservedJob): JobStep {
  const { job, template, templateArtifact } = observed;
  if (template === undefined)
    return fail(new AppError("template_not_found", "the template was deleted"));
  const { expected, delivered, ended, isUndelivered } = getReplicaProgress(job, template, observed);
  // The job is going to fail, and stays in the phase in which its replicas have failed.
  if (isUndelivered) return { name: "make_variants" };
  if (delivered === expected && job.phase !== "SNAPSHOTTING" && job.phase !== "REGISTERING") {
    const phase = job.phase === "CREATING_TEMPLATE" ? "SNAPSHOTTING" : "CREATING_TEMPLATE";
    return { name: "enter_phase", phase };
  }
  if (ended === expected) return { name: "make_variants" };
  return { name: templateArtifact?.isAvailable === true ? "await_replicas" : "report_loss" };
}
