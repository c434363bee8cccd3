/**
 * Creates the record of an imported template, or of one from a prepared request. Its root
 * filesystem is already here.
 */
import {
  AppError,
  type ArtifactRecord,
  type JobRecord,
  getArchitecture,
  isSameTemplate,
  portableTemplateSchema,
  projectField,
} from "../../../domain/index.ts";
import { firstNodes } from "../records/nodes.ts";
import type { JobSteps } from "./job-replicas.ts";

export const sourceIsGone = (job: JobRecord): AppError =>
  new AppError(
    "artifact_source_missing",
    `no node that is up holds the root filesystem of ${job.template_id} any more: create the template again`,
    { meta: { artifact_id: job.artifact_id } },
  );

/**
 * Creates the PENDING record with the nodes that should have a replica. The record names its job,
 * so that a repeated run recognises it.
 * @throws AppError template_already_exists, no_template_nodes, invalid_request
 */
export async function defineImported(
  steps: JobSteps,
  job: JobRecord,
  artifact: ArtifactRecord,
): Promise<JobRecord> {
  const { records } = steps;
  const parsed = portableTemplateSchema.safeParse(job.definition);
  if (!parsed.success) {
    throw new AppError("internal", `job ${job.job_id} has no template to create`);
  }
  const scope = job.import_scope ?? [];
  const { import_copies: copies } = job;
  const placement = {
    distribution_scope: scope,
    ...(copies === undefined ? {} : { on_demand: true, copies }),
  };
  const nodes = firstNodes(
    steps.nodes.all(),
    placement,
    artifact,
    getArchitecture(parsed.data.request),
  );
  const at = steps.now();
  const { data: wanted } = parsed;
  await records.update("template", wanted.template_id, (current) => {
    if (current === undefined) {
      if (job.expected_node_count > 0) {
        throw new AppError("template_not_found", `template ${wanted.template_id} was deleted`);
      }
      return {
        ...wanted,
        ...projectField(job),
        shared: false,
        status: "PENDING",
        labels: wanted.labels ?? {},
        artifact_id: artifact.artifact_id,
        job_id: job.job_id,
        generation: 1,
        desired_nodes: nodes,
        ...placement,
        last_error: "",
        ...(job.operation === "IMPORT" ? { imported_at: job.created_at } : {}),
        updated_at: at,
      };
    }
    if (current.job_id === job.job_id) return undefined;
    const same = isSameTemplate(current, artifact, wanted, artifact.digest);
    throw new AppError(
      "template_already_exists",
      `template ${wanted.template_id} was ${same ? "imported" : "created"} meanwhile`,
    );
  });
  return steps.enter(job.job_id, "DISTRIBUTING", {
    expected_node_count: nodes.length,
    template_status: "PENDING",
    artifact_status: "READY",
    definition: undefined,
  });
}
