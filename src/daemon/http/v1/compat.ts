/**
 * Routes for compat: which replicas match the versions on their nodes, and what an upgrade would
 * break.
 */
import { z } from "@hono/zod-openapi";
import { COMPAT_STATUSES, parseUpgrade, upgradeQuerySchema } from "../../../domain/index.ts";
import { json } from "../kit/response.ts";
import { param, route, type Route } from "../kit/route.ts";
import {
  AdoptedCompatView,
  CompatMatrix,
  CompatPreviewView,
  CompatScanView,
  RescanCompat,
  ResnapshotState,
  pageQuery,
} from "./schemas.ts";
import { callContext } from "./templates.ts";

const tag = "compat";

const matrix = route(
  {
    method: "get",
    path: "/v1/compat",
    role: "read",
    target: "local",
    ownership: "none",
    summary: "For each template and node, whether the replica matches the node's versions",
    tag,
    query: z.strictObject({
      ...pageQuery,
      status: z
        .enum(COMPAT_STATUSES)
        .optional()
        .describe("only templates with this overall status"),
      template_id: z.string().max(256).optional().describe("only this template, by id or name"),
    }),
    responses: {
      200: { description: "one page of templates, and totals over all", schema: CompatMatrix },
    },
  },
  async ({ services }, _c, { query }) => {
    await services.status.caughtUp?.();
    return json(services.compat.matrix(query));
  },
);

const preview = route(
  {
    method: "get",
    path: "/v1/compat/preview",
    role: "read",
    target: "local",
    ownership: "none",
    summary: "Replicas that would be stale if every node had these versions",
    tag,
    query: upgradeQuerySchema,
    responses: { 200: { description: "the changes", schema: CompatPreviewView } },
  },
  async ({ services }, _c, { query }) => json(await services.compat.preview(parseUpgrade(query))),
);

const rescan = route(
  {
    method: "post",
    path: "/v1/compat/rescan",
    role: "write",
    target: "local",
    ownership: "none",
    summary: "Scan the replicas of nodes again, one node after the other, until one fails",
    tag,
    body: RescanCompat,
    responses: { 200: { description: "the result of each scan", schema: CompatScanView } },
  },
  async ({ services }, c, { body }) => json(await services.compat.rescan(body, callContext(c))),
);

const adopt = route(
  {
    method: "post",
    path: "/v1/templates/{id}/compat/adopt",
    role: "write",
    target: "local",
    ownership: "none",
    summary:
      "Assume that replicas of unknown versions were made with the current versions of their nodes",
    tag,
    responses: {
      200: {
        description: "the replicas that now have their nodes' versions",
        schema: AdoptedCompatView,
      },
    },
  },
  async ({ services }, c) => json(await services.compat.adoptBaseline(param(c), callContext(c))),
);

const resnapshot = route(
  {
    method: "get",
    path: "/v1/compat/resnapshot",
    role: "read",
    target: "local",
    ownership: "none",
    summary: "Progress of the automatic replacement of stale replicas",
    tag,
    responses: { 200: { description: "the current progress", schema: ResnapshotState } },
  },
  async ({ services }) => {
    await services.status.caughtUp?.();
    return json(services.compat.resnapshot());
  },
);

const resume = route(
  {
    method: "post",
    path: "/v1/compat/resnapshot/resume",
    role: "write",
    target: "local",
    ownership: "none",
    summary:
      "Continue the replacement of stale replicas after a failure. Does nothing unless the " +
      "replacement has stopped",
    tag,
    responses: { 200: { description: "the current progress", schema: ResnapshotState } },
  },
  async ({ services }, c) => json(await services.compat.resumeResnapshot(callContext(c))),
);

export const compatRoutes: readonly Route[] = [matrix, preview, rescan, adopt, resnapshot, resume];
