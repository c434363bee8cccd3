/** Routes for garbage collection: what is removed, and why something is kept or missing. */
import { z } from "@hono/zod-openapi";
import { json } from "../kit/response.ts";
import { flag, param, route, type Route } from "../kit/route.ts";
import { auditPart } from "../middleware/audit.ts";
import {
  Artifact,
  ArtifactWhyView,
  BuildCacheView,
  GcReportView,
  Prune,
  PruneReportView,
  TemplateWhyView,
} from "./schemas.ts";
import { callContext } from "./templates.ts";

const tag = "gc";

const collect = route(
  {
    method: "post",
    path: "/v1/gc",
    role: "admin",
    target: "local",
    ownership: "none",
    summary:
      "Remove the unreferenced artifacts whose grace period is over, without waiting for the " +
      "next collection",
    tag,
    query: z.strictObject({
      dry_run: flag.optional(),
      remove: z
        .string()
        .min(1)
        .max(1_024)
        .optional()
        .describe(
          "an entry from a dry run. Only that entry is removed, permanently and despite any " +
            "reason to keep it",
        ),
    }),
    responses: {
      200: { description: "the removed files, with reason and node", schema: GcReportView },
    },
  },
  async ({ services }, c, { query: { dry_run, remove } }) => {
    const named = remove === undefined ? {} : { remove };
    const options = { dryRun: dry_run === true, ...named };
    return json(await services.artifacts.collectGarbage(options, callContext(c)));
  },
);

const prune = route(
  {
    method: "post",
    path: "/v1/prune",
    role: "write",
    target: "local",
    ownership: "none",
    summary: "Delete images and cached build steps, and free their space without a grace period",
    tag,
    body: Prune,
    responses: { 200: { description: "what was removed, and its space", schema: PruneReportView } },
  },
  async (deps, c, { body }) => {
    const report = await deps.services.pruning.prune(body, callContext(c));
    await Promise.all(report.images.map(({ deleted = "" }) => auditPart(deps, c, deleted, 200)));
    return json(report);
  },
);

const listBuildCache = route(
  {
    method: "get",
    path: "/v1/build-cache",
    role: "read",
    target: "local",
    ownership: "none",
    summary: "The cached build steps of the caller's project, on all nodes",
    tag,
    responses: { 200: { description: "the steps", schema: BuildCacheView } },
  },
  async ({ services }, c) => json(await services.pruning.listBuildCache(callContext(c))),
);

const whyArtifact = route(
  {
    method: "get",
    path: "/v1/artifacts/{id}/why",
    role: "read",
    target: "local",
    ownership: "none",
    summary: "The reasons why an artifact is kept: all references on all nodes",
    tag,
    responses: { 200: { description: "its references", schema: ArtifactWhyView } },
  },
  async ({ services }, c) => json(await services.artifacts.explain(param(c))),
);

const whyTemplate = route(
  {
    method: "get",
    path: "/v1/templates/{id}/why",
    role: "read",
    target: "local",
    ownership: "none",
    summary: "What uses a template or snapshot, and why it is not ready on a node",
    tag,
    responses: {
      200: {
        description: "the users of the template or snapshot, and its state on each node",
        schema: TemplateWhyView,
      },
    },
  },
  async ({ services }, c) => json(await services.templates.explain(param(c))),
);

const undelete = route(
  {
    method: "post",
    path: "/v1/artifacts/{id}/undelete",
    role: "write",
    target: "local",
    ownership: "none",
    summary: "Keep an artifact that is about to be removed. This works until its last copy is gone",
    tag,
    responses: { 200: { description: "the artifact", schema: Artifact } },
  },
  async ({ services }, c) => json(await services.artifacts.undelete(param(c), callContext(c))),
);

export const gcRoutes: readonly Route[] = [
  collect,
  prune,
  listBuildCache,
  whyArtifact,
  whyTemplate,
  undelete,
];
