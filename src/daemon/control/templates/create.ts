/**
 * Creates a template from a prepared request. The work is a job like any other, so it continues
 * when its node dies. The caller waits for the job's end.
 */
import {
  JOBS_BY_TEMPLATE,
  AppError,
  type CallContext,
  type CreateTemplateRequest,
  type JobRecord,
  type PortableTemplate,
  type PreparedRequest,
  type TemplateInfo,
  type TemplateService,
  architectureField,
  imageInfo,
  isErrorCode,
  newJobId,
  prepareRequest,
  projectField,
  withoutFields,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { jobEndInTime } from "../jobs/job-end.ts";
import { pendingJob } from "../jobs/job-record.ts";
import { toNewTemplate, type TemplateQuota } from "../quotas/template-quota.ts";
import { targetNodes } from "../records/nodes.ts";

export interface CreateDeps extends NodeDeps<"clock" | "random" | "catalog" | "records" | "nodes"> {
  readonly templateQuota: Pick<TemplateQuota, "assertFits">;
  readonly templates: Pick<TemplateService, "get">;
  readonly jobLog: { append(jobId: string, level: "info", message: string): void };
  readonly jobDeadlineMs: number;
}

/**
 * @throws AppError invalid_request, template_already_exists, artifact_not_found,
 * artifact_not_ready, no_template_nodes; the job's error when no node has a replica
 */
export async function createTemplate(
  deps: CreateDeps,
  requested: CreateTemplateRequest,
  context: CallContext,
): Promise<TemplateInfo> {
  const { records, nodes, templates, random } = deps;
  const prepared = prepareRequest(requested, random);
  const { template_id: id } = prepared;
  const isUsed =
    (await records.read("template", id)) !== undefined ||
    records.index(JOBS_BY_TEMPLATE).count(id) > 0;
  if (isUsed) {
    throw new AppError("template_already_exists", `template ${id} already exists`, {
      meta: { template_id: id },
    });
  }
  targetNodes(nodes.all(), prepared.scope);
  const requestId = requested.request_id ?? context.requestId;
  const job = { ...createJob(deps, prepared, requestId), ...projectField(context.caller) };
  await deps.templateQuota.assertFits(toNewTemplate(job));
  await records.update("job", job.job_id, () => job, { isNew: true });
  deps.jobLog.append(job.job_id, "info", `requested by ${context.actor}`);
  const ended = await jobEndInTime(deps, job, context.signal);
  if (ended.status === "READY") return templates.get(id);
  const code = ended.error_code ?? "";
  throw new AppError(
    isErrorCode(code) ? code : "internal",
    `template ${id} creation failed: ${ended.error_message || "the job has not ended"}`,
    { meta: { template_id: id, job_id: job.job_id } },
  );
}

function createJob(deps: CreateDeps, prepared: PreparedRequest, requestId: string): JobRecord {
  const { records, nodes, clock, random, jobDeadlineMs } = deps;
  const { template_id, artifact_id, display_name, request } = prepared;
  const artifact = records.get("artifact", artifact_id);
  if (artifact === undefined) {
    throw new AppError("artifact_not_found", `artifact ${artifact_id} not found`);
  }
  if (artifact.status !== "READY") {
    throw new AppError("artifact_not_ready", `artifact ${artifact_id} is ${artifact.status}`);
  }
  const nowMs = clock.now();
  const definition: PortableTemplate = {
    template_id,
    instance_type: request.instance_type ?? "cubebox",
    version: "v2",
    kind: "template",
    ...(display_name === "" ? {} : { display_name }),
    labels: request.labels ?? {},
    image_info: imageInfo(artifact.source_image_ref, artifact.source_image_digest),
    request: {
      ...withoutFields(request, "architecture"),
      ...architectureField(artifact.image_config),
    },
    created_at: new Date(nowMs).toISOString(),
  };
  return pendingJob(
    { node: nodes.self, nowMs, limitMs: jobDeadlineMs },
    {
      job_id: newJobId(random),
      template_id,
      request_id: requestId,
      resource_type: "template",
      resource_id: template_id,
      operation: "CREATE",
      artifact_id,
      source_image_ref: artifact.source_image_ref,
      source_image_digest: artifact.source_image_digest,
      template_spec_fingerprint: artifact.template_spec_fingerprint,
      writable_layer_size: artifact.writable_layer_size,
      instance_type: definition.instance_type,
      definition,
      import_scope: [...prepared.scope],
      phase: "DISTRIBUTING",
      artifact_status: "READY",
    },
  );
}
