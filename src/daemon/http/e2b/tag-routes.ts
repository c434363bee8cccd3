/** Routes for the tags of a template's name. */
import { z } from "zod";
import { AppError, isAppError, type Services, type TagRecord } from "../../../domain/index.ts";
import { json } from "../kit/response.ts";
import type { AppContext } from "../kit/ports.ts";
import { param } from "../kit/route.ts";
import { callContext } from "../v1/templates.ts";
import { notOffered, readE2bBody } from "./body.ts";
import {
  DEFAULT_TAG,
  NAME_LABEL,
  findExisting,
  findStoredTag,
  parseName,
  toBareTagName,
  toDashedName,
  toTagName,
  toValidTagName,
  withoutExactBuilds,
} from "./names.ts";
import { readCount } from "./query.ts";
import type { E2bRoute } from "./route.ts";
import { findTemplate } from "./templates.ts";

const MAX_PAGE = 100;
const tagsSchema = z.array(z.string().min(1).max(128)).min(1).max(32);

/** The name that the tags belong to, also when the client gave an id. */
function findBaseName(services: Services, text: string): string {
  const { template_id, display_name, labels } = findTemplate(services, text);
  const { name } = parseName(text);
  return (name === template_id ? (labels?.[NAME_LABEL] ?? display_name) : name).toLowerCase();
}

/** Accepts `stable`, and `web:stable` for the name `web`. @throws AppError invalid_request */
export function parseTag(name: string, text: string): string {
  const isQualified = text.toLowerCase().startsWith(`${name.toLowerCase()}:`);
  const tag = (isQualified ? text.slice(name.length + 1) : text).toLowerCase();
  toValidTagName({ name, tag }, "tags");
  return tag;
}

const assign: E2bRoute = {
  method: "post",
  path: "/templates/tags",
  role: "write",
  target: "local",
  ownership: "none",
  async handle({ services }, c) {
    const body = await readE2bBody(c, z.object({ target: z.string(), tags: tagsSchema }));
    const { template_id, job_id } = findTemplate(services, body.target);
    const name = findBaseName(services, body.target);
    if (name === "") throw notOffered("target", "has no name, so it can have no tags");
    // All tags are checked before the first one is moved.
    const tags = body.tags.map((text) => parseTag(name, text));
    for (const tag of tags) {
      await services.tags.promote(toTagName({ name, tag }), { template_id }, callContext(c));
    }
    return json({ buildID: job_id, tags }, 201);
  },
};

const unassign: E2bRoute = {
  method: "delete",
  path: "/templates/tags",
  role: "write",
  target: "local",
  ownership: "none",
  async handle({ services }, c) {
    const body = await readE2bBody(c, z.object({ name: z.string(), tags: tagsSchema }));
    const { name } = parseName(body.name);
    const stored = body.tags.flatMap((text) => {
      const whole = { name, tag: parseTag(name, text) };
      const dashed = findStoredTag(services, toDashedName(whole));
      const isAlias =
        dashed && withoutExactBuilds(services, dashed)?.template_id === dashed.template_id;
      const found = [findStoredTag(services, toTagName(whole)), isAlias ? dashed : undefined];
      const names = found.flatMap((tag) => tag?.name ?? []);
      if (names.length > 0) return names;
      throw new AppError("tag_not_found", `tag ${toTagName(whole)} not found`);
    });
    for (const tag of new Set(stored)) await services.tags.delete(tag, callContext(c));
    return new Response(null, { status: 204 });
  },
};

function* listStoredTags({ tags }: Services, stem: string): Generator<TagRecord> {
  let next: string | undefined;
  do {
    const page = tags.list({ stem, next_token: next });
    yield* page.items;
    next = page.next_token;
  } while (next !== undefined);
}

/** The tags of the request's template that point to an existing template, by their short names. */
export function findTags(services: Services, text: string): Map<string, TagRecord> {
  const base = findBaseName(services, text);
  const dashed = toDashedName({ name: base, tag: DEFAULT_TAG });
  const exact: [string, TagRecord | undefined][] = [];
  const aliases: [string, TagRecord | undefined][] = [];
  const stems = base === "" ? [] : [...new Set([dashed, toBareTagName(base)])];
  for (const stored of stems.flatMap((stem) => [...listStoredTags(services, stem)])) {
    const { name, tag } = parseName(stored.name);
    if (name === toBareTagName(base)) exact.push([tag, stored]);
    else if (tag === DEFAULT_TAG && `${name}-`.startsWith(`${dashed}-`)) {
      const short = name.slice(dashed.length + 1) || DEFAULT_TAG;
      aliases.push([short, withoutExactBuilds(services, stored)]);
    }
  }
  const found = new Map<string, TagRecord>();
  for (const [tag, stored] of [...aliases, ...exact]) {
    if (stored && findExisting(services, stored.template_id)) found.set(tag, stored);
  }
  return found;
}

/** As at E2B, a template's name or id stands for all tags of that name, and `name:tag` for one. */
export function listMeantTags(services: Services, text: string): string[] {
  const { tag } = parseName(text);
  // A template may have been renamed since its build.
  const { display_name } = findTemplate(services, text);
  return [text, display_name]
    .flatMap((name) => (name === "" ? [] : [...findTags(services, name)]))
    .filter(([short]) => tag === DEFAULT_TAG || short === tag.toLowerCase())
    .map(([, { name }]) => name);
}

export function findBuildEnd({ jobs }: Services, jobId: string): string | null {
  try {
    return jobs.get(jobId).ended_at ?? null;
  } catch (error) {
    if (isAppError(error, "job_not_found")) return null;
    throw error;
  }
}

/** Newest first. Changes to a template that is gone are left out. */
const listAssignments = (services: Services, tag: TagRecord | undefined) =>
  (tag?.history ?? []).toReversed().flatMap(({ template_id, change_id, at }) => {
    const template = findExisting(services, template_id);
    if (template === undefined) return [];
    const { job_id: buildId, created_at: buildCreatedAt } = template;
    const buildFinishedAt = findBuildEnd(services, buildId);
    return [{ assignmentId: change_id, assignedAt: at, buildId, buildCreatedAt, buildFinishedAt }];
  });

const readLimit = (c: AppContext, name: string, usual: number): number =>
  Math.min(Math.max(1, readCount(c, name) ?? usual), MAX_PAGE);

/** The cursor is the key of the page's last item. @throws AppError invalid_request */
export function pageAfter<T>(
  items: readonly T[],
  keyOf: (item: T) => string,
  { cursor, limit }: { readonly cursor: string | undefined; readonly limit: number },
) {
  const start = cursor ? items.findIndex((item) => keyOf(item) === cursor) + 1 : 0;
  if (cursor && start === 0) throw notOffered("cursor", "is not of this list any more");
  const page = items.slice(start, start + limit);
  const last = page.at(-1);
  return { page, nextCursor: last && start + limit < items.length ? keyOf(last) : null };
}

const read = (
  path: string,
  view: (tags: Map<string, TagRecord>, services: Services, c: AppContext) => unknown,
): E2bRoute => ({
  method: "get",
  path: `/templates/{id}/tags${path}`,
  role: "read",
  target: "local",
  ownership: "none",
  handle: ({ services }, c) => json(view(findTags(services, param(c)), services, c)),
});

const list = read("", (tags, services) =>
  [...tags].map(([tag, stored]) => {
    const [latest] = listAssignments(services, stored);
    return { tag, buildID: latest?.buildId, createdAt: latest?.assignedAt };
  }),
);

const count = read("/count", (tags) => ({ total: tags.size }));

const exists = read("/exists", (tags, _services, c) => {
  const normalizedTag = c.req.query("tag")?.trim().toLowerCase() ?? "";
  if (normalizedTag === "") throw notOffered("tag", "is required");
  return { exists: tags.has(normalizedTag), normalizedTag };
});

const assignments = read("/{tag}/assignments", (tags, services, c) => {
  const all = listAssignments(services, tags.get(param(c, "tag").toLowerCase()));
  const request = { cursor: c.req.query("cursor"), limit: readLimit(c, "limit", 50) };
  const { page, nextCursor } = pageAfter(all, (assignment) => assignment.assignmentId, request);
  return { data: page, nextCursor };
});

const groups = read("/groups", (tags, services, c) => {
  const [, field, order] =
    /^(latest|name)_(asc|desc)$/.exec(c.req.query("sort") ?? "latest_desc") ?? [];
  if (field === undefined) {
    throw notOffered("sort", "must be latest_desc, latest_asc, name_asc or name_desc");
  }
  const search = c.req.query("search")?.toLowerCase() ?? "";
  const shown = readLimit(c, "assignmentLimit", 6);
  const all = [...tags]
    .filter(([tag]) => tag.includes(search))
    .map(([tag, stored]) => {
      const found = listAssignments(services, stored);
      return { tag, assignments: found.slice(0, shown), hasMore: found.length > shown };
    });
  const sortKey = ({ tag, assignments: [latest] }: (typeof all)[number]): string =>
    field === "name" ? tag : `${latest?.assignedAt ?? ""} ${tag}`;
  all.sort((a, b) => (sortKey(a) < sortKey(b) === (order === "asc") ? -1 : 1));
  const request = { cursor: c.req.query("tagsCursor"), limit: readLimit(c, "tagsLimit", 25) };
  const { page, nextCursor } = pageAfter(all, (assignment) => assignment.tag, request);
  return { tags: page, nextCursor };
});

export const tagRoutes: readonly E2bRoute[] = [
  assign,
  unassign,
  list,
  count,
  exists,
  groups,
  assignments,
];
