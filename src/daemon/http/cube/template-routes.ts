/** Routes for templates: lists, requests for sandboxes that become templates, names, deletion. */
import { z } from "zod";
import {
  LIMITS,
  createTemplateSchema,
  slices,
  type Services,
  ANNOTATIONS,
} from "../../../domain/index.ts";
import type { AppContext } from "../kit/ports.ts";
import { param } from "../kit/route.ts";
import { callContext } from "../v1/templates.ts";
import { collect, readPages, wholeList } from "../kit/whole-list.ts";
import { setSubject } from "../middleware/audit-subject.ts";
import { readCubeBody, isOn, queryParam, required } from "./body.ts";
import { envelopeResponse, envelope } from "./envelope.ts";
import { fields } from "./fields.ts";
import { sandboxRequestFields } from "./request-fields.ts";
import { requestView, hostRequestView } from "./request-view.ts";
import { AS_BAD_PARAMS } from "./codes.ts";
import type { CubeRoute } from "./route.ts";
import { summaryView, templateView } from "./views.ts";
import { SandboxRequestBody } from "../v1/schemas.ts";

const create: CubeRoute = {
  method: "post",
  path: "/cube/template",
  role: "write",
  target: "local",
  ownership: "none",
  retCodes: AS_BAD_PARAMS,
  async handle(deps, c) {
    const body = await readCubeBody(deps, c, sandboxRequestFields, createTemplateSchema);
    required(body.request_id, "requestID");
    // The request stops waiting when its caller disconnects. The job continues.
    const context = { ...callContext(c), signal: c.req.raw.signal };
    const template = await deps.services.templates.create(body, context);
    c.set("subject", template.template_id);
    return envelopeResponse(c, templateView(template));
  },
};

/** Lists all templates, snapshots and running builds; the last changed ones first. */
async function listAll(services: Services, c: AppContext): Promise<Response> {
  const pages = readPages((request) => services.templates.list(request));
  const all = await collect(pages, (page) => ({ at: page.updated_at, shown: summaryView(page) }));
  all.sort((a, b) => (a.at < b.at ? 1 : -1));
  return wholeList(
    slices(all, LIMITS.pageMax),
    ({ shown: view }) => view,
    (data) => envelope(c, { data }),
  );
}

const show: CubeRoute = {
  method: "get",
  path: "/cube/template",
  role: "read",
  target: "local",
  ownership: "none",
  handle({ services }, c) {
    const id = queryParam(c, "template_id");
    if (id === undefined) return listAll(services, c);
    const template = services.templates.get(id);
    const view = templateView(template);
    if (!isOn(c, "include_request")) return envelopeResponse(c, view);
    const create_request = requestView(services.templates.storedRequest(template.template_id));
    return envelopeResponse(c, { ...view, create_request });
  },
};

const deletionFields = fields({
  requestID: "request_id",
  template_id: "template_id",
  force: "force",
  instance_type: false,
  sync: false,
});
const deletion = z.object({
  request_id: z.string().optional(),
  template_id: z.string().optional(),
  force: z.boolean().optional(),
});

const remove: CubeRoute = {
  method: "delete",
  path: "/cube/template",
  role: "write",
  target: "local",
  ownership: "none",
  async handle(deps, c) {
    const { template_id, force } = await readCubeBody(deps, c, deletionFields, deletion);
    const id = required(template_id ?? queryParam(c, "template_id"), "template_id");
    setSubject(deps, c, { noun: "templates", text: id });
    return envelopeResponse(c, await deps.services.templates.delete(id, { force }, callContext(c)));
  },
};

const aliasFields = fields({ requestID: "request_id", alias: "alias" });

const rename: CubeRoute = {
  method: "put",
  path: "/cube/template/{id}/alias",
  role: "write",
  target: "local",
  ownership: "none",
  async handle(deps, c) {
    const { alias = "" } = await readCubeBody(
      ...([deps, c, aliasFields, z.object({ alias: z.string().max(64).optional() })] as const),
    );
    await deps.services.templates.rename(param(c), alias, callContext(c));
    return envelopeResponse(c);
  },
};

export const templateRoutes: readonly CubeRoute[] = [create, show, remove, rename];

/** Shows the request that a sandbox would be started with. */
export const previewRoute: CubeRoute = {
  method: "post",
  path: "/cube/sandbox/preview",
  role: "read",
  target: "local",
  ownership: "none",
  async handle(deps, c) {
    const request = await readCubeBody(deps, c, sandboxRequestFields, SandboxRequestBody);
    const named = request.annotations?.[ANNOTATIONS.templateId];
    const id = required(named || request.template_id, "template_id");
    const rendered = deps.services.templates.renderRequest(id, request);
    return envelopeResponse(c, {
      api_request: requestView(rendered.api_request),
      merged_request: requestView(rendered.merged_request),
      cubelet_request: hostRequestView(rendered),
    });
  },
};
