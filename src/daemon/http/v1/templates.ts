import { z } from "@hono/zod-openapi";
import { TEMPLATE_STATUSES, type PageRequest } from "../../../domain/index.ts";
import { json } from "../kit/response.ts";
import type { AppContext } from "../kit/ports.ts";
import { commaList, flag, param, route, type Route } from "../kit/route.ts";
import {
  BuildTemplate,
  CommitTemplate,
  CreateFromImage,
  CreateTemplate,
  Job,
  RedoTemplate,
  Rendered,
  Replica,
  SandboxRequestBody,
  Template,
  pageSchema,
  pageQuery,
  listSchema,
  statusQuery,
} from "./schemas.ts";
import { readPageInChunks } from "../kit/whole-list.ts";

const tag = "templates";

/**
 * Describes the caller to commands. Has no signal, because commands continue when the caller
 * disconnects.
 */
export const callContext = (c: AppContext) => ({
  requestId: c.get("requestId"),
  actor: c.get("actor") ?? "anonymous",
  caller: c.get("caller"),
});

const fromImage = route(
  {
    method: "post",
    path: "/v1/templates/from-image",
    role: "write",
    target: "local",
    ownership: "none",
    summary: "Create a template from an OCI image. Responds with the job",
    tag,
    body: CreateFromImage,
    headers: {
      Prefer: "wait=N delays the response until the job has ended, at most N (900) seconds",
    },
    responses: {
      202: {
        description: "the job has been accepted",
        schema: Job,
        headers: { Location: "/v1/jobs/{id} of the job" },
      },
      200: { description: "with Prefer: wait, the job has ended", schema: Job },
    },
  },
  async ({ services }, c, { body }) => {
    const job = await services.templates.createFromImage(body, callContext(c));
    return json(job, 202, { location: `/v1/jobs/${job.job_id}` });
  },
);

const build = route(
  {
    method: "post",
    path: "/v1/templates/build",
    role: "write",
    target: "local",
    ownership: "none",
    summary: "Create a template from an image or template and steps. Responds with the job",
    tag,
    body: BuildTemplate,
    headers: {
      Prefer: "wait=N delays the response until the job has ended, at most N (900) seconds",
    },
    responses: {
      202: {
        description: "the job has been accepted",
        schema: Job,
        headers: { Location: "/v1/jobs/{id} of the job" },
      },
      200: { description: "with Prefer: wait, the job has ended", schema: Job },
    },
  },
  async ({ services }, c, { body }) => {
    const job = await services.templates.build(body, callContext(c));
    return json(job, 202, { location: `/v1/jobs/${job.job_id}` });
  },
);

const create = route(
  {
    method: "post",
    path: "/v1/templates",
    role: "write",
    target: "local",
    ownership: "none",
    summary: "Create a template from a prepared request and an existing root filesystem",
    tag,
    body: CreateTemplate,
    responses: {
      201: {
        description: "the template; its job has ended",
        schema: Template,
        headers: { Location: "/v1/templates/{id} of the template" },
      },
    },
  },
  async ({ services }, c, { body }) => {
    // The request stops waiting when its caller disconnects. The job continues.
    const context = { ...callContext(c), signal: c.req.raw.signal };
    const template = await services.templates.create(body, context);
    return json(template, 201, { location: `/v1/templates/${template.template_id}` });
  },
);

const commit = route(
  {
    method: "post",
    path: "/v1/templates/commit",
    role: "write",
    target: "local",
    ownership: "none",
    summary: "Create a template from a running sandbox. Responds with the job",
    tag,
    body: CommitTemplate,
    headers: {
      Prefer: "wait=N delays the response until the job has ended, at most N (900) seconds",
    },
    responses: {
      202: {
        description: "the job was accepted, now or earlier",
        schema: Job,
        headers: { Location: "/v1/jobs/{id} of the job" },
      },
      200: { description: "with Prefer: wait, the job has ended", schema: Job },
    },
  },
  async ({ services }, c, { body }) => {
    const job = await services.snapshots.commit(body, callContext(c));
    return json(job, 202, { location: `/v1/jobs/${job.job_id}` });
  },
);

const redo = route(
  {
    method: "post",
    path: "/v1/templates/{id}/redo",
    role: "write",
    target: "local",
    ownership: "none",
    summary:
      "Make a template's replicas again. The old replicas stay in service until the new ones " +
      "are ready",
    tag,
    body: RedoTemplate,
    headers: {
      Prefer: "wait=N delays the response until the job has ended, at most N (900) seconds",
    },
    responses: {
      202: {
        description: "the job has been accepted",
        schema: Job,
        headers: { Location: "/v1/jobs/{id} of the job" },
      },
      200: { description: "with Prefer: wait, the job has ended", schema: Job },
    },
  },
  async ({ services }, c, { body }) => {
    const job = await services.templates.redo(param(c), body, callContext(c));
    return json(job, 202, { location: `/v1/jobs/${job.job_id}` });
  },
);

const list = route(
  {
    method: "get",
    path: "/v1/templates",
    role: "read",
    target: "local",
    ownership: "none",
    summary: "Templates and snapshots of sandboxes, newest first",
    tag,
    query: z.strictObject({
      ...pageQuery,
      status: statusQuery([...TEMPLATE_STATUSES, "RUNNING"]).optional(),
      label: z.string().max(512).optional().describe("KEY or KEY=VALUE"),
      text: z.string().max(256).optional().describe("part of the id, name or image"),
      project: z.string().max(256).optional().describe("only the objects that this project owns"),
      kind: z.enum(["template", "snapshot"]).optional().describe("default: both kinds"),
    }),
    responses: { 200: { description: "one page of templates", schema: pageSchema(Template) } },
  },
  async ({ services }, _c, { query }) => {
    const read = (page: PageRequest) => services.templates.list({ ...query, ...page });
    return json(await readPageInChunks(read, query));
  },
);

const info = route(
  {
    method: "get",
    path: "/v1/templates/{id}",
    role: "read",
    target: "local",
    ownership: "none",
    summary: "One template, by id or display name, with its replicas",
    tag,
    query: z.strictObject({ include_request: flag.optional() }),
    responses: {
      200: {
        description: "the template; with include_request=true also its create_request",
        schema: Template.extend({ create_request: SandboxRequestBody.optional() }),
      },
    },
  },
  ({ services }, c, { query }) => {
    const template = services.templates.get(param(c));
    if (query.include_request !== true) return json(template);
    const create_request = services.templates.storedRequest(template.template_id);
    return json({ ...template, create_request });
  },
);

const request = route(
  {
    method: "get",
    path: "/v1/templates/{id}/request",
    role: "read",
    target: "local",
    ownership: "none",
    summary: "The template's stored create request, with a fresh request id",
    tag,
    responses: { 200: { description: "the request", schema: SandboxRequestBody } },
  },
  ({ services }, c) =>
    json(services.templates.storedRequest(services.templates.get(param(c)).template_id)),
);

const render = route(
  {
    method: "post",
    path: "/v1/templates/{id}/render",
    role: "read",
    target: "local",
    ownership: "none",
    summary: "The request that a sandbox would be started with, without starting it",
    tag,
    body: SandboxRequestBody,
    responses: {
      200: { description: "the merged request, and the resulting guest", schema: Rendered },
    },
  },
  ({ services }, c, { body }) => json(services.templates.renderRequest(param(c), body)),
);

const replicas = route(
  {
    method: "get",
    path: "/v1/templates/{id}/replicas",
    role: "read",
    target: "local",
    ownership: "none",
    summary: "The template's replicas, by node",
    tag,
    responses: { 200: { description: "the replicas", schema: listSchema(Replica) } },
  },
  ({ services }, c) =>
    json({ items: services.templates.replicas(services.templates.get(param(c)).template_id) }),
);

const kind = route(
  {
    method: "get",
    path: "/v1/templates/{id}/kind",
    role: "read",
    target: "local",
    ownership: "none",
    summary: "Whether the id belongs to a template or a snapshot",
    tag,
    responses: {
      200: {
        description: "the kind",
        schema: z.object({ template_id: z.string(), kind: z.enum(["template", "snapshot"]) }),
      },
    },
  },
  ({ services }, c) => {
    const template = services.templates.get(param(c));
    return json({ template_id: template.template_id, kind: template.kind });
  },
);

const remove = route(
  {
    method: "delete",
    path: "/v1/templates/{id}",
    role: "write",
    target: "local",
    ownership: "none",
    summary: "Delete a template and its replicas",
    tag,
    query: z.strictObject({
      force: flag.optional().describe("also cancels its running jobs, and gives up its tags"),
      tags: commaList
        .optional()
        .describe("tags to give up, separated by commas; any other tag prevents the deletion"),
    }),
    responses: {
      200: {
        description: "the template was deleted",
        schema: z.object({ template_id: z.string() }),
      },
    },
  },
  async ({ services }, c, { query }) =>
    json(await services.templates.delete(param(c), query, callContext(c))),
);

export const templateRoutes: readonly Route[] = [
  create,
  fromImage,
  build,
  commit,
  redo,
  list,
  info,
  request,
  render,
  replicas,
  kind,
  remove,
];
