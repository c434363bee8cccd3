/** The kinds of a template's job, each with the steps that it takes and the end that it must have. */
import assert from "node:assert/strict";
import type { ErrorCode, JobWork } from "../../../src/domain/index.ts";
import type { ClusterOptions, JobCluster } from "./cluster.ts";

type StepName = JobWork["name"];
/** Sends the request for the job. Its response may be lost with the leader. */
type Submit = () => Promise<unknown>;

export interface JobKind extends ClusterOptions {
  readonly prepare: (cluster: JobCluster) => Submit | Promise<Submit>;
  /** The steps of the job, in the order in which they first occur. */
  readonly steps: readonly StepName[];
  /** Kills a first leader at this step, so that the kind is the run of the second leader. */
  readonly firstDeath?: StepName;
  /** The error of the job. Without it, the job succeeds. */
  readonly error?: ErrorCode;
  /** The job has no source to build from, so it may fail when the artifact's only holder dies. */
  readonly mayLoseSource?: boolean;
}

const IMAGE = "registry.sim/app:1";
const REPLICAS = ["await_replicas", "enter_phase", "make_variants", "register"] as const;
const REDO = ["begin", "claim_template", "plan_redo"] as const;

function create(cluster: JobCluster) {
  const { core, context } = cluster.client();
  const request = { source_image_ref: IMAGE, writable_layer_size: "1Gi", display_name: "app" };
  return core.services.templates.createFromImage(request, context());
}

/** Returns the id of a template that has its replicas. */
async function addTemplate(cluster: JobCluster): Promise<string> {
  const job = await cluster.awaitEnd((await create(cluster)).job_id);
  assert.equal(job.status, "READY");
  await cluster.client().sleep(500);
  return job.template_id;
}

function redo(cluster: JobCluster, templateId: string) {
  const { core, context } = cluster.client();
  return core.services.templates.redo(templateId, {}, context());
}

export const JOB_KINDS: Readonly<Record<string, JobKind>> = {
  image: {
    steps: ["begin", "convert_image", "define_template", ...REPLICAS],
    prepare: (cluster) => () => create(cluster),
  },

  build: {
    runsGuests: true,
    steps: ["begin", "run_build", "define_template", ...REPLICAS],
    prepare: (cluster) => () => {
      const { core, context } = cluster.client();
      const stages = [{ image: IMAGE, steps: [{ type: "user" as const, name: "app" }] }];
      return core.services.templates.build({ stages, tags: ["app"] }, context());
    },
  },

  // An import takes the same steps.
  prepared: {
    steps: ["begin", "define_imported", ...REPLICAS],
    async prepare(cluster) {
      const { core, context } = cluster.client();
      const { templates } = core.services;
      const stored = templates.storedRequest(await addTemplate(cluster));
      const { template_id: _id, request_id: _request, ...request } = stored;
      const annotations = { ...request.annotations };
      delete annotations["cube.master.appsnapshot.template.id"];
      return () => templates.create({ ...request, annotations }, context());
    },
  },

  commit: {
    steps: ["begin", ...REPLICAS],
    mayLoseSource: true,
    async prepare(cluster) {
      const { core, sandboxes, context } = cluster.client();
      const template_id = await addTemplate(cluster);
      const { sandbox_id } = await sandboxes.run({ template_id }, context());
      return () => core.services.snapshots.commit({ sandbox_id }, context());
    },
  },

  redo: {
    steps: [...REDO, "request_redo", "await_replicas", "make_variants", "register"],
    async prepare(cluster) {
      const templateId = await addTemplate(cluster);
      return () => redo(cluster, templateId);
    },
  },

  "redo-without-artifact": {
    steps: [...REDO, "convert_image", "request_redo", ...REPLICAS],
    async prepare(cluster) {
      const machines = cluster.nodes.map(({ machine }) => machine);
      for (const machine of machines) machine.boots = false;
      const { template_id } = await cluster.awaitEnd((await create(cluster)).job_id);
      const isReleased = () => machines.every(({ files }) => files.size === 0);
      await cluster.client().until("the release of the artifact", isReleased);
      for (const machine of machines) machine.boots = true;
      return () => redo(cluster, template_id);
    },
  },

  "redo-without-record": {
    steps: [
      "drop_late_redo",
      "begin",
      "claim_template",
      "convert_image",
      "define_template",
      ...REPLICAS,
    ],
    async prepare(cluster) {
      const client = cluster.client();
      const { job_id, template_id } = await create(cluster);
      await client.until("the conversion", () => cluster.findJob(job_id)?.phase === "UNPACKING");
      await client.core.services.jobs.cancel(job_id, client.context());
      await cluster.awaitEnd(job_id);
      await client.sleep(500);
      return () => redo(cluster, template_id);
    },
  },

  "lost-artifact": {
    members: 5,
    firstDeath: "await_replicas",
    steps: [
      "report_restart",
      "begin",
      "await_replicas",
      "report_loss",
      "convert_image",
      "define_template",
      "enter_phase",
      "make_variants",
      "register",
    ],
    prepare: (cluster) => () => create(cluster),
  },

  "failed-boot": {
    error: "snapshot_failed",
    steps: ["begin", "convert_image", "define_template", ...REPLICAS],
    prepare(cluster) {
      for (const { machine } of cluster.nodes) machine.boots = false;
      return () => create(cluster);
    },
  },
};
