/** Routes that export templates and snapshots as one file, and import them. */
import { z } from "@hono/zod-openapi";
import { parseTemplateId, MAX_COPIES, type ImportRequest } from "../../../domain/index.ts";
import { API_HEADERS, json } from "../kit/response.ts";
import type { AppContext, RouteDeps } from "../kit/ports.ts";
import { commaList, flag, param, route, type Route } from "../kit/route.ts";
import { ImportedView } from "./schemas.ts";
import { BUNDLE_TYPE, sendBundle } from "../kit/bundle-files.ts";
import { streamBundle } from "../kit/upload.ts";
import { callContext } from "./templates.ts";

async function send(deps: RouteDeps, c: AppContext, kind: string): Promise<Response> {
  const id = kind === "snapshot" ? deps.services.snapshots.get(param(c)).snapshot_id : param(c);
  if (c.req.method === "HEAD") {
    deps.services.templates.get(id);
    return new Response(null, { headers: { ...API_HEADERS, "content-type": BUNDLE_TYPE } });
  }
  const context = { ...callContext(c), signal: c.req.raw.signal };
  return sendBundle(deps, id, context, API_HEADERS, c.env?.outgoing);
}

const responses = { 200: { description: "the bundle", contentType: BUNDLE_TYPE } };

const exportTemplate = route(
  {
    method: "get",
    path: "/v1/templates/{id}/export",
    // A bundle contains the whole template, with its memory.
    role: "write",
    target: "local",
    ownership: "none",
    summary: "Export a template as one signed file. Needs a token if tokens are configured",
    tag: "bundles",
    responses,
  },
  (deps, c) => send(deps, c, "template"),
);

const exportSnapshot = route(
  {
    method: "get",
    path: "/v1/snapshots/{id}/export",
    role: "write",
    target: "local",
    ownership: "none",
    summary: "Export a snapshot as one signed file, from a node that has it",
    tag: "bundles",
    responses,
  },
  (deps, c) => send(deps, c, "snapshot"),
);

const importBundle = route(
  {
    method: "post",
    path: "/v1/import",
    role: "write",
    target: "local",
    ownership: "none",
    summary: "Import a bundle. Nothing is visible until the whole bundle has been verified",
    tag: "bundles",
    query: z.strictObject({
      template_id: z
        .string()
        .max(256)
        .optional()
        .describe("import under this id instead of the id in the bundle"),
      new_id: flag.optional().describe("import under a new id"),
      display_name: z.string().max(256).optional(),
      distribution_scope: commaList
        .optional()
        .describe("nodes that may store the import, separated by commas"),
      on_demand: flag.optional().describe("only some nodes store the template's whole image"),
      copies: z.coerce
        .number()
        .int()
        .min(1)
        .max(MAX_COPIES)
        .optional()
        .describe("with on_demand: number of nodes that store the whole image"),
      trust: commaList
        .optional()
        .describe("peer ids of additional trusted keys, besides the members'"),
    }),
    upload: { type: BUNDLE_TYPE },
    responses: {
      202: {
        description: "the job that creates the template",
        schema: ImportedView,
        headers: { Location: "/v1/jobs/{id} of the job" },
      },
      201: {
        description: "the READY snapshot",
        schema: ImportedView,
        headers: { Location: "/v1/snapshots/{id} of the snapshot" },
      },
      200: {
        description: "the cluster already had the template or snapshot",
        schema: ImportedView,
      },
    },
  },
  async ({ services }, c, { query }) => {
    const { template_id, new_id, ...rest } = query;
    const request: ImportRequest = {
      ...(template_id === undefined ? {} : { template_id: parseTemplateId(template_id) }),
      ...(new_id === undefined ? {} : { new_id }),
      ...Object.fromEntries(Object.entries(rest).filter(([, value]) => value !== undefined)),
    };
    const context = { ...callContext(c), signal: c.req.raw.signal };
    const done = await services.bundles.import(streamBundle(c), request, context);
    if (done.outcome === "present") return json(done);
    const location =
      done.outcome === "accepted"
        ? `/v1/jobs/${done.job_id}`
        : `/v1/snapshots/${encodeURIComponent(done.template_id)}`;
    return json(done, done.outcome === "accepted" ? 202 : 201, { location });
  },
);

export const bundleRoutes: readonly Route[] = [exportTemplate, exportSnapshot, importBundle];
