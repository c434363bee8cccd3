import { z } from "@hono/zod-openapi";
import { defaultSleepAfterS, durableDefaultFields, isAppError } from "../../../domain/index.ts";
import { json } from "../kit/response.ts";
import { param, route, type Route } from "../kit/route.ts";
import { findIdempotencyKey } from "../middleware/idempotency.ts";
import {
  LabelTemplate,
  PromoteTag,
  RollbackTag,
  SnapshotView,
  Tag,
  Template,
  pageSchema,
  pageQuery,
} from "./schemas.ts";
import { callContext } from "./templates.ts";

const tag = "tags";
const toResponses = (description: string) => ({ 200: { description, schema: Tag } });

const list = route(
  {
    method: "get",
    path: "/v1/tags",
    role: "read",
    target: "local",
    ownership: "none",
    summary: "Tags by name, each with its history",
    tag,
    query: z.strictObject(pageQuery),
    responses: { 200: { description: "one page of tags", schema: pageSchema(Tag) } },
  },
  ({ services }, _c, { query }) => json(services.tags.list(query)),
);

const info = route(
  {
    method: "get",
    path: "/v1/tags/{name}",
    role: "read",
    target: "local",
    ownership: "none",
    summary: "One tag, with its current and previous templates",
    tag,
    responses: toResponses("the tag"),
  },
  ({ services }, c) => json(services.tags.get(param(c, "name"))),
);

const promote = route(
  {
    method: "put",
    path: "/v1/tags/{name}",
    role: "write",
    target: "local",
    ownership: "none",
    summary:
      "Create a tag or move it to another template, optionally only if it points to an " +
      "expected template",
    tag,
    body: PromoteTag,
    responses: toResponses("the tag's new state"),
  },
  async ({ services }, c, { body }) =>
    json(await services.tags.promote(param(c, "name"), body, callContext(c))),
);

const rollback = route(
  {
    method: "post",
    path: "/v1/tags/{name}/rollback",
    role: "write",
    target: "local",
    ownership: "none",
    summary: "Move a tag back to its previous template. Each further rollback goes further back",
    tag,
    body: RollbackTag,
    responses: toResponses("the tag's new state"),
  },
  async ({ services }, c, { body }) => {
    const context = { ...callContext(c), idempotencyKey: findIdempotencyKey(c) };
    return json(await services.tags.rollback(param(c, "name"), body, context));
  },
);

const remove = route(
  {
    method: "delete",
    path: "/v1/tags/{name}",
    role: "write",
    target: "local",
    ownership: "none",
    summary: "Delete a tag. Its template stays",
    tag,
    responses: { 204: { description: "the tag was deleted" } },
  },
  async ({ services }, c) => {
    await services.tags.delete(param(c, "name"), callContext(c));
    return c.body(null, 204);
  },
);

const template = { 200: { description: "the template", schema: Template } };

const rename = route(
  {
    method: "put",
    path: "/v1/templates/{id}/alias",
    role: "write",
    target: "local",
    ownership: "none",
    summary: "Set a template's name, which can be used instead of its id, or remove it",
    tag: "templates",
    body: z.strictObject({ alias: z.string().max(64).nullable().optional() }),
    responses: template,
  },
  async ({ services }, c, { body }) =>
    json(await services.templates.rename(param(c), body.alias ?? "", callContext(c))),
);

const label = route(
  {
    method: "put",
    path: "/v1/templates/{id}/labels",
    role: "write",
    target: "local",
    ownership: "none",
    summary: "Set labels, and remove those that are null",
    tag: "templates",
    body: LabelTemplate,
    responses: template,
  },
  async ({ services }, c, { body }) =>
    json(await services.templates.label(param(c), body, callContext(c))),
);

const protection = z.strictObject({ protected: z.boolean() });

const protect = route(
  {
    method: "put",
    path: "/v1/templates/{id}/protection",
    role: "write",
    target: "local",
    ownership: "none",
    summary: "Protect a template from deletion, even from a forced deletion, or end the protection",
    tag: "templates",
    body: protection,
    responses: template,
  },
  async ({ services }, c, { body }) =>
    json(await services.templates.protect(param(c), body.protected, callContext(c))),
);

const share = route(
  {
    method: "put",
    path: "/v1/templates/{id}/sharing",
    role: "write",
    target: "local",
    ownership: "none",
    summary: "Let all projects run a template, or the image of that name, or end the sharing",
    tag: "templates",
    body: z.strictObject({ shared: z.boolean() }),
    responses: template,
  },
  async ({ services: { templates } }, c, { body }) => {
    const share = (id: string) => templates.share(id, body.shared, callContext(c));
    try {
      return json(await share(param(c)));
    } catch (error) {
      if (!isAppError(error, "template_not_found")) throw error;
      const image = await templates.getImage(param(c), callContext(c)).catch(() => undefined);
      if (image === undefined) throw error;
      return json(await share(image.template_id));
    }
  },
);

const sleep = route(
  {
    method: "put",
    path: "/v1/templates/{id}/sleep",
    role: "write",
    target: "local",
    ownership: "none",
    summary: "Set the idle time after which a template's new sandboxes sleep",
    tag: "templates",
    body: z.strictObject({ sleep_after_s: defaultSleepAfterS }),
    responses: template,
  },
  async ({ services }, c, { body }) =>
    json(await services.templates.setSleep(param(c), body.sleep_after_s, callContext(c))),
);

const durable = route(
  {
    method: "put",
    path: "/v1/templates/{id}/durable",
    role: "write",
    target: "local",
    ownership: "none",
    summary: "Set whether a template's new sandboxes outlive their node",
    tag: "templates",
    body: z.strictObject(durableDefaultFields),
    responses: template,
  },
  async ({ services }, c, { body }) =>
    json(await services.templates.setDurable(param(c), body, callContext(c))),
);

const protectSnapshot = route(
  {
    method: "put",
    path: "/v1/snapshots/{id}/protection",
    role: "write",
    target: "local",
    ownership: "none",
    summary: "Protect a snapshot from deletion, or end the protection",
    tag: "snapshots",
    body: protection,
    responses: { 200: { description: "the snapshot", schema: SnapshotView } },
  },
  async ({ services }, c, { body }) => {
    const { snapshot_id: id } = services.snapshots.get(param(c));
    await services.templates.protect(id, body.protected, callContext(c));
    return json(services.snapshots.get(id));
  },
);

export const tagRoutes: readonly Route[] = [
  list,
  info,
  promote,
  rollback,
  remove,
  rename,
  label,
  protect,
  share,
  sleep,
  durable,
  protectSnapshot,
];
