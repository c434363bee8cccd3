import { z } from "@hono/zod-openapi";
import type { RuntimeRef } from "../../../domain/index.ts";
import { pageOfAll } from "../../control/records/pages.ts";
import { json } from "../kit/response.ts";
import { param, route, type Route } from "../kit/route.ts";
import { AcquireRef, ObservedRefsBody, RuntimeRefView, pageSchema, pageQuery } from "./schemas.ts";
import { callContext } from "./templates.ts";

const tag = "runtime-refs";

const ofSandbox = {
  sandbox_id: z.string().trim().min(1, "must not be blank").max(256),
};

const refList = pageSchema(RuntimeRefView).extend({
  count: z.number().int().describe("number of all refs"),
  unanswered: z
    .array(z.object({ node_id: z.string(), reason: z.string() }))
    .describe("nodes that did not respond; their refs count as in use"),
});

const listOfSnapshot = route(
  {
    method: "get",
    path: "/v1/snapshots/{id}/runtime-refs",
    role: "read",
    target: "local",
    ownership: "none",
    summary:
      "The refs of the sandboxes that use a snapshot or template, from all nodes. A ref " +
      "prevents its deletion",
    tag,
    query: z.strictObject(pageQuery),
    responses: { 200: { description: "the active refs", schema: refList } },
  },
  async ({ services }, c, { query }) => {
    const { items, ...rest } = await services.refs.list(param(c));
    const sortKey = ({ node_id, id }: RuntimeRef) => `${node_id}/${String(id).padStart(16, "0")}`;
    return json({ ...pageOfAll(items, query, sortKey), ...rest });
  },
);

const ofOne = route(
  {
    method: "get",
    path: "/v1/runtime-refs",
    role: "read",
    target: "local",
    ownership: "none",
    summary: "A sandbox's newest active ref to its template or snapshot, from any node",
    tag,
    query: z.strictObject(ofSandbox),
    responses: { 200: { description: "the ref", schema: RuntimeRefView } },
  },
  async ({ services }, _c, { query }) => json(await services.refs.findBySandbox(query.sandbox_id)),
);

const acquire = route(
  {
    method: "post",
    path: "/v1/runtime-refs",
    role: "write",
    target: "local",
    ownership: "none",
    summary: "Register that a sandbox of another runtime uses a snapshot",
    tag,
    body: AcquireRef,
    responses: {
      201: {
        description: "the ref; the sandbox's other refs are released",
        schema: RuntimeRefView,
      },
    },
  },
  async ({ services }, c, { body }) => json(await services.refs.acquire(body, callContext(c)), 201),
);

const release = route(
  {
    method: "delete",
    path: "/v1/runtime-refs",
    role: "write",
    target: "local",
    ownership: "none",
    summary: "Release all refs of a sandbox. It is no error if there are none",
    tag,
    query: z.strictObject({
      ...ofSandbox,
      reason: z.string().min(1).max(1_024).optional(),
    }),
    responses: {
      200: { description: "number of released refs", schema: z.object({ released: z.number() }) },
    },
  },
  async ({ services }, c, { query }) => {
    const reason = query.reason ?? "released by request";
    const released = await services.refs.release(query.sandbox_id, reason, callContext(c));
    return json({ released });
  },
);

const observe = route(
  {
    method: "put",
    path: "/v1/nodes/self/runtime-refs",
    role: "write",
    target: "local",
    ownership: "none",
    summary:
      "Report the sandboxes that another runtime has on this node, or the error that " +
      "prevents listing them",
    tag,
    body: ObservedRefsBody,
    responses: {
      204: { description: "the refs match the report; after an error they stay unchanged" },
    },
  },
  async ({ services }, c, { body }) => {
    await services.refs.observe(body, callContext(c));
    return new Response(null, { status: 204 });
  },
);

export const runtimeRefRoutes: readonly Route[] = [
  listOfSnapshot,
  ofOne,
  acquire,
  release,
  observe,
];
