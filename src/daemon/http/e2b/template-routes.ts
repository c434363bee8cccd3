/** Routes for snapshots, and those that list templates and find them by name. */
import { z } from "zod";
import {
  isAppError,
  qualifiedName,
  splitName,
  type Services,
  type SnapshotInfo,
  type TemplateInfo,
} from "../../../domain/index.ts";
import type { AppContext } from "../kit/ports.ts";
import { json } from "../kit/response.ts";
import { readPages, wholeList } from "../kit/whole-list.ts";
import { param } from "../kit/route.ts";
import { callContext } from "../v1/templates.ts";
import { readE2bBody, notOffered } from "./body.ts";
import { buildView, listBuilds } from "./build-list.ts";
import { cubeDetail } from "./cube-views.ts";
import { currentName } from "./names.ts";
import { readPage } from "./query.ts";
import { isE2bClient, pageHeaders, apiVersion, type E2bRoute } from "./route.ts";
import {
  toDisplayName,
  findTemplate,
  isDefaultTemplate,
  snapshotView,
  snapshotsNamed,
  templateView,
} from "./templates.ts";
import { listMeantTags } from "./tag-routes.ts";
import { ENVD_VERSION } from "./views.ts";

/** A whole page of snapshots. */
const MAX_SNAPSHOTS = 100;

const createSnapshot: E2bRoute = {
  method: "post",
  path: "/sandboxes/{id}/snapshots",
  role: "write",
  // The service finds the node of the sandbox.
  target: "local",
  ownership: "none",
  async handle({ services }, c) {
    const schema = z.object({
      name: z.string().max(256).optional(),
      memory: z.boolean().optional(),
    });
    const { name = "", memory } = await readE2bBody(c, schema);
    const display_name = name === "" ? "" : toDisplayName(name);
    if (name !== "" && !/^[A-Za-z0-9]/.test(display_name)) {
      throw notOffered("name", "must be a name such as web or web:v1");
    }
    const request = {
      ...(display_name === "" ? {} : { display_name }),
      ...(memory === false ? { mode: "filesystem" as const } : {}),
    };
    const context = { ...callContext(c), signal: c.req.raw.signal };
    const { snapshot_id } = await services.snapshots.create(param(c), request, context);
    return json(snapshotView(services.snapshots.get(snapshot_id), isE2bClient(c)), 201);
  },
};

const listSnapshots: E2bRoute = {
  method: "get",
  path: "/snapshots",
  role: "read",
  target: "local",
  ownership: "none",
  handle({ services }, c) {
    const show = (snapshot: SnapshotInfo) => snapshotView(snapshot, isE2bClient(c));
    const sandbox = c.req.query("sandboxID");
    const ofSandbox = sandbox ? { sandbox_id: sandbox } : {};
    const name = c.req.query("name");
    if (name) {
      const named = snapshotsNamed(services, name);
      const fits = named.filter((snapshot) => !sandbox || snapshot.origin_sandbox_id === sandbox);
      return json(fits.map(show));
    }
    const page = services.snapshots.list({ ...ofSandbox, ...readPage(c, MAX_SNAPSHOTS) });
    return json(page.items.map(show), 200, pageHeaders(page.next_token));
  },
};

const listTemplates: E2bRoute = {
  method: "get",
  path: "/templates",
  role: "read",
  target: "local",
  ownership: "none",
  handle({ services }, c) {
    const show = (template: TemplateInfo) => templateView(services, template, ENVD_VERSION);
    if (apiVersion(c) > 1) {
      const page = services.templates.list({ kind: "template", ...readPage(c) });
      return json(page.items.map(show), 200, pageHeaders(page.next_token));
    }
    const pages = readPages((request) => services.templates.list({ kind: "template", ...request }));
    return wholeList(pages, show);
  },
};

function detailView(services: Services, found: TemplateInfo) {
  const view = templateView(services, found, ENVD_VERSION);
  const build = buildView(services, found);
  const defaultBuild = build.status === "ready" ? build : undefined;
  return { ...view, ...cubeDetail(services, found), builds: [build], defaultBuild };
}

const template: E2bRoute = {
  method: "get",
  path: "/templates/{id}",
  role: "read",
  target: "local",
  ownership: "none",
  handle: ({ services }, c) => json(detailView(services, findTemplate(services, param(c)))),
};

/** As at CubeSandbox, the template takes the name from another template that has it. */
async function setAlias(
  { templates, tags }: Services,
  c: AppContext,
  template_id: string,
  alias: string,
): Promise<TemplateInfo> {
  const context = callContext(c);
  try {
    return await templates.rename(template_id, alias, context);
  } catch (error) {
    if (!isAppError(error, "name_taken")) throw error;
  }
  // Moving the tag leaves no moment in which the name means nothing.
  await tags.promote(alias, { template_id }, context);
  return templates.rename(template_id, alias, context);
}

/** Only CubeSandbox's API has this route. A blank alias removes the name. */
const rename: E2bRoute = {
  method: "put",
  path: "/templates/{id}/alias",
  role: "write",
  target: "local",
  ownership: "none",
  async handle({ services }, c) {
    const schema = z.object({ alias: z.string().trim().max(256).default("") });
    const body = await readE2bBody(c, schema);
    const { template_id } = findTemplate(services, param(c));
    return json(detailView(services, await setAlias(services, c, template_id, body.alias)));
  },
};

const alias: E2bRoute = {
  method: "get",
  path: "/templates/aliases/{name}",
  role: "read",
  target: "local",
  ownership: "none",
  handle({ services }, c) {
    const found = findTemplate(services, param(c, "name"));
    return json({ templateID: found.template_id, public: found.shared === true });
  },
};

/**
 * A snapshot's name deletes all snapshots with that name, because the name reaches only the newest.
 */
const remove: E2bRoute = {
  method: "delete",
  path: "/templates/{id}",
  role: "write",
  target: "local",
  ownership: "none",
  async handle({ services }, c) {
    const id = param(c);
    const context = callContext(c);
    const snapshots = snapshotsNamed(services, id);
    if (snapshots.length === 0) {
      const { template_id } = findTemplate(services, id);
      await services.templates.delete(template_id, { names: listMeantTags(services, id) }, context);
    }
    const operations: string[] = [];
    for (const { snapshot_id } of [...snapshots].reverse()) {
      const { operation_id } = await services.snapshots.delete(
        snapshot_id,
        { request_id: `${context.requestId}-${snapshot_id}` },
        context,
      );
      operations.push(operation_id);
    }
    const response = new Response(null, { status: 204 });
    for (const id of operations) response.headers.append("x-operation-id", id);
    return response;
  },
};

/** Publishes a template for all projects, or takes that back. */
const publish: E2bRoute = {
  method: "patch",
  path: "/templates/{id}",
  role: "write",
  target: "local",
  ownership: "none",
  async handle({ services }, c) {
    const body: unknown = await c.req.json().catch(() => undefined);
    const wanted = z.strictObject({ public: z.boolean() }).safeParse(body).data;
    if (wanted === undefined) {
      const message =
        "only the field public can be changed here; make the template again with POST /templates/{id}, " +
        "or rename it with templatecenter tpl rename";
      return json({ code: 501, message }, 501);
    }
    const { template_id } = findTemplate(services, param(c));
    const template = await services.templates.share(template_id, wanted.public, callContext(c));
    const name = currentName(services, template);
    return json({
      names: name === "" ? [] : [qualifiedName(template.project, splitName(name).name)],
    });
  },
};

const listDefaults: E2bRoute = {
  method: "get",
  path: "/default-templates",
  role: "read",
  target: "local",
  ownership: "none",
  handle({ services }) {
    const pages = readPages((request) => {
      const page = services.templates.list({ kind: "template", ...request });
      return { ...page, items: page.items.filter(isDefaultTemplate) };
    });
    return wholeList(pages, (page) => templateView(services, page, ENVD_VERSION));
  },
};

/** A project is a team. For other callers the cluster counts as a single team. */
const teams: E2bRoute = {
  method: "get",
  path: "/teams",
  role: "read",
  target: "local",
  ownership: "none",
  handle: ({ services }, c) => {
    const { project } = c.get("caller");
    const teamID = project ?? (services.cluster.view().cluster_id || "default");
    return json([{ teamID, name: project ?? "default", apiKey: "", isDefault: true }]);
  },
};

export const templateRoutes: readonly E2bRoute[] = [
  ...[createSnapshot, listSnapshots, listTemplates, alias, template, remove, teams],
  ...[publish, rename, listDefaults, listBuilds],
];
