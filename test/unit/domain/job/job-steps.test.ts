/** Tests which step of a template's job follows from which records. */
import { expect, it } from "vitest";
import { pendingJob } from "../../../../src/daemon/control/jobs/job-record.ts";
import {
  MAX_JOB_RUNS,
  nextJobStep,
  type JobRecord,
  type JobStep,
  type ObservedJob,
  type ReplicaStatus,
  type TemplateRecord,
} from "../../../../src/domain/index.ts";
import { artifactRecord } from "../../../support/catalog-services.ts";
import { templateValue } from "../../../support/storage.ts";

type Given = Partial<Omit<ObservedJob, "job">> & { readonly job?: Partial<JobRecord> };
/** The title, the state apart from that of a new job for an image, and the step with its detail. */
type Row = readonly [string, Given, string];

const JOB = pendingJob(
  { node: "a", nowMs: 0, limitMs: 60_000 },
  {
    job_id: "j1",
    template_id: "tpl-1",
    request_id: "r1",
    resource_id: "tpl-1",
    resource_type: "template",
    operation: "CREATE",
    instance_type: "cubebox",
    phase: "PULLING",
    request: { source_image_ref: "app:1" },
  },
);
const template: TemplateRecord = {
  ...templateValue("tpl-1"),
  status: "PENDING",
  job_id: "j1",
  desired_nodes: ["a", "b"],
};
const failed: TemplateRecord = { ...template, status: "FAILED" };
const record = { ...artifactRecord("rfs-1"), build_key: "0".repeat(64) };
const held = { record, isAvailable: true };
const lost = { record, isAvailable: false };
const built = { artifact: record, fresh: true };
const REDO = { operation: "REDO", phase: "SNAPSHOTTING" } as const;
const BUILD: Partial<JobRecord> = { operation: "BUILD", build: { stages: [] } };
const IMPORT = {
  operation: "IMPORT",
  phase: "DISTRIBUTING",
  request: undefined,
  definition: {},
} as const;

function summarize(step: JobStep): string {
  if (step.name === "fail") return `fail ${step.error.code}`;
  if (step.name === "request_redo" && step.rebuilt) return "request_redo rebuilt";
  if (step.name === "define_template" && step.built.fresh) return "define_template fresh";
  return "phase" in step ? `${step.name} ${step.phase}` : step.name;
}

function check(defaults: Given, rows: readonly Row[]): void {
  it.each(rows)("%s", (_title, given, expected) => {
    const step = nextJobStep({
      template: undefined,
      jobArtifact: undefined,
      templateArtifact: undefined,
      replicas: [],
      isHealthy: () => true,
      previous: undefined,
      ...defaults,
      ...given,
      job: { ...JOB, ...defaults.job, ...given.job },
    });
    expect(summarize(step)).toBe(expected);
  });
}

// prettier-ignore
check({}, [
  ["a new job begins with the pull", {}, "begin PULLING"],
  ["a job that has ended is left alone", { job: { status: "FAILED" } }, "end"],
  ["a cancelled job fails", { job: { cancel_requested: true } }, "fail job_cancelled"],
  ["a failure that the previous leader has begun is completed", { template: failed }, "fail job_interrupted"],
  ["a redo works on a failed template", { job: REDO, template: failed }, "begin SNAPSHOTTING"],
  ["a redo without a template may be too late", { job: { ...REDO, cancel_requested: true } }, "drop_late_redo"],
  ["a redo that is not too late begins", { job: REDO, previous: "drop_late_redo" }, "begin SNAPSHOTTING"],
  ["a reserved build without steps fails", { job: { ...BUILD, build: {} } }, "fail job_deadline_exceeded"],
  ["a later run is reported", { job: { runs: MAX_JOB_RUNS - 1 } }, "report_restart"],
  ["a job with too many runs fails", { job: { runs: MAX_JOB_RUNS } }, "fail job_interrupted"],
  ["runs without capacity do not count", { job: { runs: MAX_JOB_RUNS, no_room_on: ["a"] } }, "report_restart"],
  ["suspended runs do not count", { job: { runs: MAX_JOB_RUNS, suspended_runs: 1 } }, "report_restart"],
]);

// prettier-ignore
check({ previous: "report_restart" }, [
  ["an interrupted conversion returns to the pull", { job: { phase: "BUILDING_EXT4" }, jobArtifact: held }, "begin PULLING"],
  ["a job with its artifact keeps its phase", { job: { phase: "SNAPSHOTTING" }, jobArtifact: held }, "begin SNAPSHOTTING"],
  ["a job without its artifact returns to the pull", { job: { phase: "SNAPSHOTTING" }, jobArtifact: lost }, "begin PULLING"],
  ["an import without its artifact fails", { job: IMPORT, jobArtifact: lost }, "fail artifact_source_missing"],
  ["a commit keeps its phase", { job: { operation: "COMMIT", phase: "DISTRIBUTING" } }, "begin DISTRIBUTING"],
]);

// prettier-ignore
check({ previous: "begin", jobArtifact: held }, [
  ["an image is converted", {}, "convert_image"],
  ["a build runs its steps", { job: BUILD }, "run_build"],
  ["an import brings its definition", { job: IMPORT }, "define_imported"],
  ["a commit has its template already", { job: { operation: "COMMIT" } }, "await_replicas"],
  ["a redo claims its template", { job: REDO, template }, "claim_template"],
  ["a finished artifact gets its template", { job: { phase: "GENERATING_JSON", artifact_fresh: true } }, "define_template fresh"],
  ["an interrupted definition is repeated", { job: { phase: "GENERATING_JSON" }, template }, "define_template"],
  ["a defined template is awaited", { job: { phase: "DISTRIBUTING" }, template }, "await_replicas"],
]);

// prettier-ignore
check({ previous: "claim_template", job: { ...REDO, target_nodes: ["a"] }, template, templateArtifact: lost }, [
  ["a redo chooses its nodes", { job: { target_nodes: undefined } }, "plan_redo"],
  ["a redo keeps its nodes and its artifact", { templateArtifact: held }, "request_redo"],
  ["a redo converts a lost image again", { previous: "plan_redo" }, "convert_image"],
  ["a redo runs a lost build again", { job: { build: BUILD.build } }, "run_build"],
  ["a redo of the memory builds nothing", { job: { memory_only: true } }, "fail redo_not_allowed"],
  ["a redo without a request uses the artifact's image", { job: { request: undefined } }, "convert_image"],
  ["a redo cannot build an import", { job: { request: undefined }, template: { ...template, imported_at: JOB.created_at } }, "fail redo_not_allowed"],
  ["a redo without a record plans nothing", { job: { target_nodes: undefined }, template: undefined }, "convert_image"],
]);

// prettier-ignore
check({ previous: "convert_image", built }, [
  ["a converted image gets its template", {}, "define_template fresh"],
  ["a build gets its template", { job: BUILD, previous: "run_build" }, "define_template fresh"],
  ["a redo passes its new artifact on", { job: REDO, template }, "request_redo rebuilt"],
  ["the redo of a failed build creates the record", { job: REDO }, "define_template fresh"],
  ["a redo does not bring a deleted template back", { job: { ...REDO, of_template: true } }, "request_redo rebuilt"],
]);

const inPhases = (...phases: ReplicaStatus["phase"][]): ReplicaStatus[] =>
  phases.map((phase, index) => ({
    node_id: template.desired_nodes[index]!,
    node_ip: "",
    instance_type: "cubebox",
    status: phase === "READY" ? phase : "FAILED",
    generation: 1,
    phase,
  }));
const undelivered = inPhases("FAILED", "FAILED").map((replica) => ({
  ...replica,
  last_error_phase: "DISTRIBUTING" as const,
}));
const ready = inPhases("READY", "READY");
const SAVING = { phase: "SNAPSHOTTING" } as const;

// prettier-ignore
check({ previous: "await_replicas", job: { phase: "DISTRIBUTING" }, template, templateArtifact: held }, [
  ["a job waits for a node that has not begun", { replicas: inPhases("READY") }, "await_replicas"],
  ["a delivered artifact ends the distribution", { replicas: inPhases("SNAPSHOTTING", "READY") }, "enter_phase CREATING_TEMPLATE"],
  ["no phase is skipped", { job: { phase: "CREATING_TEMPLATE" }, replicas: ready }, "enter_phase SNAPSHOTTING"],
  ["a job waits for a boot", { job: SAVING, replicas: inPhases("SNAPSHOTTING", "READY") }, "await_replicas"],
  ["a failed replica has ended", { job: SAVING, replicas: inPhases("FAILED", "READY") }, "make_variants"],
  ["a node that is down is not awaited", { job: SAVING, replicas: inPhases("READY"), isHealthy: (node) => node === "a" }, "make_variants"],
  ["an earlier generation does not count", { job: SAVING, replicas: ready, template: { ...template, generation: 2 } }, "await_replicas"],
  ["a redo waits only for its nodes", { job: { ...REDO, target_nodes: ["a"] }, replicas: inPhases("READY") }, "make_variants"],
  ["a failed distribution keeps its phase", { replicas: undelivered }, "make_variants"],
  ["a lost artifact is reported", { templateArtifact: lost }, "report_loss"],
  ["a lost artifact is built again", { previous: "report_loss" }, "convert_image"],
  ["a lost commit fails", { previous: "report_loss", job: { operation: "COMMIT", request: undefined } }, "fail artifact_source_missing"],
  ["a deleted template fails its job", { template: undefined }, "fail template_not_found"],
  ["the name follows the variants", { previous: "make_variants" }, "register"],
  ["nothing follows the registration", { previous: "register" }, "end"],
]);
