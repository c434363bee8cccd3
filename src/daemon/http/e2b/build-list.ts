/** Lists the builds of a template's name. Each of them is a template of the cluster. */
import type { Services, TemplateInfo } from "../../../domain/index.ts";
import { json } from "../kit/response.ts";
import type { AppContext } from "../kit/ports.ts";
import { param } from "../kit/route.ts";
import { findExisting } from "./names.ts";
import { readPage } from "./query.ts";
import { pageHeaders, type E2bRoute } from "./route.ts";
import { findBuildEnd, findTags, pageAfter } from "./tag-routes.ts";
import { findTemplate, templateView } from "./templates.ts";
import { ENVD_VERSION } from "./views.ts";

export function buildView(services: Services, template: TemplateInfo) {
  const view = templateView(services, template, ENVD_VERSION);
  const { buildID, cpuCount, memoryMB, diskSizeMB, createdAt, updatedAt, buildStatus } = view;
  const sizes = { cpuCount, memoryMB, diskSizeMB, envdVersion: ENVD_VERSION };
  const finishedAt = findBuildEnd(services, buildID) ?? undefined;
  return { buildID, ...sizes, createdAt, updatedAt, finishedAt, status: buildStatus };
}

/** An absent parameter selects everything. */
function selects(c: AppContext, name: string, values: readonly string[]): boolean {
  const wanted = (c.req.queries(name) ?? []).flatMap((text) => text.toLowerCase().split(","));
  return wanted.length === 0 || wanted.some((value) => values.includes(value.trim()));
}

export const listBuilds: E2bRoute = {
  method: "get",
  path: "/templates/{id}/builds",
  role: "read",
  target: "local",
  ownership: "none",
  handle({ services }, c) {
    const tags = [...findTags(services, param(c))];
    const ids = new Set([
      findTemplate(services, param(c)).template_id,
      ...tags.flatMap(([, { history }]) => history.map(({ template_id }) => template_id)),
    ]);
    const builds = [...ids]
      .flatMap((id) => findExisting(services, id) ?? [])
      .sort((a, b) => (a.created_at < b.created_at ? 1 : -1))
      .map((template) => ({
        ...buildView(services, template),
        tags: tags.flatMap(([name, tag]) => (tag.template_id === template.template_id ? name : [])),
      }))
      .filter(({ status, tags }) => selects(c, "statuses", [status]) && selects(c, "tags", tags));
    const { limit, next_token: cursor } = readPage(c);
    const { page, nextCursor } = pageAfter(builds, ({ buildID }) => buildID, { cursor, limit });
    return json(page, 200, pageHeaders(nextCursor ?? undefined));
  },
};
