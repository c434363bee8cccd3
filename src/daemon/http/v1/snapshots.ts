import { z } from "@hono/zod-openapi";
import { TEMPLATE_STATUSES, snapshotCopiesSchema } from "../../../domain/index.ts";
import { json } from "../kit/response.ts";
import type { AppContext } from "../kit/ports.ts";
import { flag, param, route, type Route } from "../kit/route.ts";
import {
  CreateSnapshot,
  DeliverSnapshot,
  Lineage,
  Rollback,
  SnapshotOperationView,
  SnapshotView,
  pageSchema,
  listSchema,
  named,
} from "./schemas.ts";
import { callContext } from "./templates.ts";

const tag = "snapshots";

/** The request stops waiting when its caller disconnects. The operation continues. */
const abortableContext = (c: AppContext) => ({ ...callContext(c), signal: c.req.raw.signal });

const create = route(
  {
    method: "post",
    path: "/v1/sandboxes/{id}/snapshots",
    role: "write",
    // The service finds the node of the sandbox.
    target: "local",
    ownership: "none",
    summary: "Snapshot a running sandbox. Responds when the snapshot is READY",
    tag,
    body: CreateSnapshot,
    responses: {
      201: {
        description: "the finished operation",
        schema: SnapshotOperationView,
        headers: { Location: "/v1/snapshots/{id} of the snapshot" },
      },
    },
  },
  async ({ services }, c, { body }) => {
    const done = await services.snapshots.create(param(c), body, abortableContext(c));
    return json(done, 201, { location: `/v1/snapshots/${done.snapshot_id}` });
  },
);

const rollback = route(
  {
    method: "post",
    path: "/v1/sandboxes/{id}/rollback",
    role: "write",
    // The service finds the node of the sandbox.
    target: "local",
    ownership: "none",
    summary: "Roll a running sandbox back to one of its own snapshots",
    tag,
    body: Rollback,
    responses: {
      200: { description: "the sandbox runs on the snapshot", schema: SnapshotOperationView },
    },
  },
  async ({ services }, c, { body }) =>
    json(await services.snapshots.rollback(param(c), body, abortableContext(c))),
);

const list = route(
  {
    method: "get",
    path: "/v1/snapshots",
    role: "read",
    target: "local",
    ownership: "none",
    summary: "Snapshots of sandboxes, newest first",
    tag,
    query: z.strictObject({
      snapshot_id: z.string().max(256).optional().describe("only the snapshot with this id or tag"),
      sandbox_id: z.string().max(256).optional().describe("only snapshots of this sandbox"),
      name: z.string().max(256).optional().describe("only snapshots with this display name"),
      project: z.string().max(256).optional().describe("only the objects that this project owns"),
      status: z
        .string()
        .max(64)
        .optional()
        .describe(
          `one of ${TEMPLATE_STATUSES.join(", ")}; DELETING snapshots are hidden by default`,
        ),
      limit: z.coerce.number().int().min(1).optional().describe("20 by default, 100 at most"),
      next_token: z.string().max(1_024).optional(),
    }),
    responses: { 200: { description: "one page of snapshots", schema: pageSchema(SnapshotView) } },
  },
  ({ services }, _c, { query }) => json(services.snapshots.list(query)),
);

const info = route(
  {
    method: "get",
    path: "/v1/snapshots/{id}",
    role: "read",
    target: "local",
    ownership: "none",
    summary: "One snapshot, with its replicas and users",
    tag,
    query: z.strictObject({ include_request: flag.optional() }),
    responses: { 200: { description: "the snapshot", schema: SnapshotView } },
  },
  ({ services }, c, { query }) =>
    json(services.snapshots.get(param(c), { includeRequest: query.include_request === true })),
);

const nodes = route(
  {
    method: "get",
    path: "/v1/snapshots/{id}/nodes",
    role: "read",
    target: "local",
    ownership: "none",
    summary: "Nodes that can start a sandbox from the snapshot",
    tag,
    responses: { 200: { description: "ids of the nodes", schema: listSchema(z.string()) } },
  },
  ({ services }, c) => json({ items: services.snapshots.readyNodes(param(c)) }),
);

const deliver = route(
  {
    method: "post",
    path: "/v1/snapshots/{id}/nodes",
    role: "write",
    target: "local",
    ownership: "none",
    summary:
      "Deliver a snapshot to other nodes. Responds when they can start a sandbox from the " +
      "snapshot",
    tag,
    body: DeliverSnapshot,
    responses: {
      200: { description: "the nodes have the snapshot", schema: SnapshotOperationView },
    },
  },
  async ({ services }, c, { body }) =>
    json(await services.snapshots.deliver(param(c), body, abortableContext(c))),
);

const setCopies = route(
  {
    method: "put",
    path: "/v1/snapshots/{id}/copies",
    role: "write",
    target: "local",
    ownership: "none",
    summary:
      "Keep a snapshot on a number of nodes. Responds when that many nodes have it, or as " +
      "many as possible",
    tag,
    body: named("SnapshotCopiesRequest", snapshotCopiesSchema),
    responses: {
      200: {
        description: "the nodes that store the snapshot, and why there are fewer than requested",
        schema: named(
          "SnapshotCopies",
          z.object({
            nodes: z.array(z.string()),
            skipped: z.array(z.object({ node_id: z.string(), reason: z.string() })),
          }),
        ),
      },
    },
  },
  async ({ services }, c, { body }) => {
    const { holders, skipped } = await services.snapshots.setCopies(
      param(c),
      body,
      abortableContext(c),
    );
    return json({ nodes: holders, skipped });
  },
);

const renew = route(
  {
    method: "post",
    path: "/v1/snapshots/{id}/renew",
    role: "write",
    target: "local",
    ownership: "none",
    summary: "Restart the countdown to an unused snapshot's expiry",
    tag,
    responses: {
      204: { description: "the snapshot's expire_after_s, if it has one, counts from now" },
    },
  },
  async ({ services }, c) => {
    await services.snapshots.renew(param(c));
    return new Response(null, { status: 204 });
  },
);

const remove = route(
  {
    method: "delete",
    path: "/v1/snapshots/{id}",
    role: "write",
    target: "local",
    ownership: "none",
    summary: "Delete an unused snapshot. Responds when it is deleted",
    tag,
    query: z.strictObject({ request_id: z.string().trim().min(1).max(256).optional() }),
    responses: { 200: { description: "the snapshot was deleted", schema: SnapshotOperationView } },
  },
  async ({ services }, c, { query }) =>
    json(await services.snapshots.delete(param(c), query, callContext(c))),
);

const operation = route(
  {
    method: "get",
    path: "/v1/snapshot-operations/{id}",
    role: "read",
    target: "local",
    ownership: "none",
    summary: "One operation on a snapshot",
    tag,
    responses: { 200: { description: "the operation", schema: SnapshotOperationView } },
  },
  ({ services }, c) => json(services.snapshots.operation(param(c))),
);

const tree = route(
  {
    method: "get",
    path: "/v1/lineage",
    role: "read",
    target: "local",
    ownership: "none",
    summary: "Ancestry of templates, and of the snapshots of their sandboxes",
    tag,
    query: z.strictObject({
      id: z
        .string()
        .max(256)
        .optional()
        .describe("only the tree with this template or snapshot, by id or name"),
    }),
    responses: {
      200: { description: "parents before their children", schema: listSchema(Lineage) },
    },
  },
  ({ services }, _c, { query }) => json({ items: services.snapshots.lineage(query.id) }),
);

export const snapshotRoutes: readonly Route[] = [
  create,
  rollback,
  list,
  info,
  nodes,
  deliver,
  setCopies,
  renew,
  remove,
  operation,
  tree,
];
