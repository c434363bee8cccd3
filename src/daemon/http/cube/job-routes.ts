/** Routes whose work goes on in a job, and those that show it. */
import { z } from "zod";
import {
  commitTemplateSchema,
  createFromImageSchema,
  redoSchema,
  type JobInfo,
} from "../../../domain/index.ts";
import { param } from "../kit/route.ts";
import { callContext } from "../v1/templates.ts";
import { setSubject } from "../middleware/audit-subject.ts";
import { readCubeBody, queryParam, required } from "./body.ts";
import { envelopeResponse } from "./envelope.ts";
import { fields } from "./fields.ts";
import { fromImageFields, sandboxRequestFields } from "./request-fields.ts";
import { AS_BAD_PARAMS, CONFLICT_AS_BAD_PARAMS } from "./codes.ts";
import type { CubeRoute } from "./route.ts";
import { artifactView, jobView } from "./views.ts";

const fromImage: CubeRoute = {
  method: "post",
  path: "/cube/template/from-image",
  role: "write",
  target: "local",
  ownership: "none",
  retCodes: AS_BAD_PARAMS,
  async handle(deps, c) {
    const body = await readCubeBody(deps, c, fromImageFields, createFromImageSchema);
    required(body.request_id, "requestID");
    const context = { ...callContext(c), joins: true };
    const job = await deps.services.templates.createFromImage(body, context);
    c.set("subject", job.job_id);
    return envelopeResponse(c, { job: jobView(deps, job) });
  },
};

const showJob: CubeRoute = {
  method: "get",
  path: "/cube/template/from-image",
  role: "read",
  target: "local",
  ownership: "none",
  handle(deps, c) {
    const id = required(queryParam(c, "job_id"), "job_id");
    return envelopeResponse(c, { job: jobView(deps, deps.services.jobs.get(id)) });
  },
};

const redoFields = fields({
  requestID: "request_id",
  template_id: "template_id",
  failed_only: "failed_only",
  distribution_scope: "distribution_scope",
  wait: "wait",
  registry_username: "registry_username",
  registry_password: "registry_password",
});

const redo: CubeRoute = {
  method: "post",
  path: "/cube/template/redo",
  role: "write",
  target: "local",
  ownership: "none",
  retCodes: AS_BAD_PARAMS,
  async handle(deps, c) {
    const schema = redoSchema.extend({ template_id: z.string().optional() });
    const { template_id, ...request } = await readCubeBody(deps, c, redoFields, schema);
    required(request.request_id, "requestID");
    const id = required(template_id, "template_id");
    setSubject(deps, c, { noun: "templates", text: id });
    const job = await deps.services.templates.redo(id, request, callContext(c));
    return envelopeResponse(c, { job: jobView(deps, job) });
  },
};

const BUILD_STATUS: Readonly<Record<string, string>> = { READY: "ready", FAILED: "error" };

const buildView = (job: JobInfo) => ({
  build_id: job.job_id,
  template_id: job.template_id,
  attempt_no: job.attempt_no,
  retry_of_job_id: job.retry_of_job_id ?? "",
  status: BUILD_STATUS[job.status] ?? "building",
  progress: Math.round(job.progress),
  message: job.error_message || job.phase,
});

const buildStatus: CubeRoute = {
  method: "get",
  path: "/cube/template/build/{id}/status",
  role: "read",
  target: "local",
  ownership: "none",
  handle: ({ services }, c) => envelopeResponse(c, buildView(services.jobs.get(param(c)))),
};

const commitFields = fields({
  requestID: "request_id",
  sandbox_id: "sandbox_id",
  template_id: false,
  alias: "display_name",
  name: "display_name",
  wait: false,
  instance_type: false,
  create_request: ["create_request", sandboxRequestFields],
});

const commit: CubeRoute = {
  method: "post",
  path: "/cube/sandbox/commit",
  role: "write",
  target: "local",
  ownership: "none",
  retCodes: CONFLICT_AS_BAD_PARAMS,
  async handle(deps, c) {
    const schema = commitTemplateSchema.extend({ sandbox_id: z.string().default("") });
    const body = await readCubeBody(deps, c, commitFields, schema);
    required(body.request_id, "requestID");
    required(body.sandbox_id, "sandbox_id");
    const { template_id, job_id } = await deps.services.snapshots.commit(body, callContext(c));
    c.set("subject", job_id);
    return envelopeResponse(c, { template_id, build_id: job_id });
  },
};

const artifact: CubeRoute = {
  method: "get",
  path: "/cube/rootfs-artifact",
  role: "read",
  target: "artifact",
  ownership: "none",
  async handle({ services, artifactSums }, c) {
    const found = services.artifacts.get(required(queryParam(c, "artifact_id"), "artifact_id"));
    const { artifact_id, status, digest } = found;
    const sum = (await artifactSums?.getSum(digest)) ?? "";
    const job = {
      artifact_id,
      artifact_status: status,
      artifact: artifactView(services, found, sum),
    };
    return envelopeResponse(c, { job });
  },
};

export const jobRoutes: readonly CubeRoute[] = [
  ...[fromImage, showJob, redo, buildStatus, commit, artifact],
];
