/** Routes for volumes, which outlive sandboxes. */
import { z } from "zod";
import {
  createVolumeSnapshotSchema,
  recoverRequestSchema,
  resizeVolumeSchema,
  rollbackVolumeSchema,
  volumeCopiesSchema,
  volumeSnapshotSchema,
  ownerFilter,
  ownerFilterSchema,
} from "../../../domain/index.ts";
import { json } from "../kit/response.ts";
import { flag, param, route, type Route } from "../kit/route.ts";
import { CreateVolume, named, Volume, VolumeListed } from "./schemas.ts";
import { callContext } from "./templates.ts";

const tag = "volumes";

const create = route(
  {
    method: "post",
    path: "/v1/volumes",
    // Not `use`: a volume may contain another user's data.
    role: "write",
    target: "local",
    ownership: "none",
    summary:
      "Create a volume, empty or from a snapshot: on this node unless `node` or `from` says otherwise",
    tag,
    body: CreateVolume,
    responses: { 201: { description: "the volume", schema: Volume } },
  },
  async ({ services }, c, { body }) => {
    c.set("subject", body.name);
    const volume = await services.volumes.create(body, callContext(c));
    return json(volume, 201, { location: `/v1/volumes/${body.name}` });
  },
);

const list = route(
  {
    method: "get",
    path: "/v1/volumes",
    role: "read",
    target: "local",
    ownership: "none",
    summary:
      "The volumes of all nodes, by name. Volumes of a node in `unanswered` have `unreachable`",
    tag,
    query: z.strictObject({ owner: ownerFilterSchema }),
    responses: { 200: { description: "the volumes", schema: VolumeListed } },
  },
  async ({ services }, _c, { query }) => {
    const all = await services.volumes.list();
    return json({ ...all, items: all.items.filter(ownerFilter(query.owner)) });
  },
);

const info = route(
  {
    method: "get",
    path: "/v1/volumes/{name}",
    role: "read",
    target: "local",
    ownership: "none",
    summary: "One volume of any node, and the sandboxes that use it",
    tag,
    responses: { 200: { description: "the volume", schema: Volume } },
  },
  async ({ services }, c) => json(await services.volumes.get(param(c, "name"))),
);

const remove = route(
  {
    method: "delete",
    path: "/v1/volumes/{name}",
    // Not `use`: a volume may contain another user's data.
    role: "write",
    target: "volume",
    deletesTarget: true,
    ownership: "none",
    summary: "Delete a volume with everything in it, and its snapshots",
    tag,
    query: z.strictObject({
      force: flag
        .optional()
        .describe("deletes even if a stopped sandbox names the volume in `volumes`"),
      if_unused: flag
        .optional()
        .describe("also refuses if the volume's node is down, so that its use is unknown"),
    }),
    responses: { 204: { description: "the volume was deleted" } },
  },
  async ({ services }, c, { query }) => {
    const options = { force: query.force, ifUnused: query.if_unused };
    await services.volumes.delete(param(c, "name"), callContext(c), options);
    return new Response(null, { status: 204 });
  },
);

const Snapshot = named("VolumeSnapshot", volumeSnapshotSchema);
const change = { role: "write", target: "volume", ownership: "none", tag } as const;

const resize = route(
  {
    ...change,
    method: "post",
    path: "/v1/volumes/{name}/resize",
    summary: "Enlarge a volume, even while sandboxes use it",
    body: named("ResizeVolumeRequest", resizeVolumeSchema),
    responses: { 200: { description: "the volume", schema: Volume } },
  },
  async ({ services }, c, { body }) =>
    json(await services.volumes.resize(param(c, "name"), body, callContext(c))),
);

const createSnapshot = route(
  {
    ...change,
    method: "post",
    path: "/v1/volumes/{name}/snapshots",
    summary: "Take a snapshot of a volume, also while a sandbox writes to it",
    body: named("CreateVolumeSnapshotRequest", createVolumeSnapshotSchema),
    mayOmitBody: true,
    responses: { 201: { description: "the snapshot", schema: Snapshot } },
  },
  async ({ services }, c, { body }) =>
    json(await services.volumes.createSnapshot(param(c, "name"), body, callContext(c)), 201),
);

const listSnapshots = route(
  {
    method: "get",
    path: "/v1/volumes/{name}/snapshots",
    role: "read",
    target: "local",
    ownership: "none",
    summary: "The snapshots of a volume, oldest first",
    tag,
    responses: {
      200: {
        description: "the snapshots",
        schema: named("VolumeSnapshotList", z.object({ items: z.array(Snapshot) })),
      },
    },
  },
  async ({ services }, c) =>
    json({ items: (await services.volumes.get(param(c, "name"))).snapshots ?? [] }),
);

const removeSnapshot = route(
  {
    ...change,
    method: "delete",
    path: "/v1/volumes/{name}/snapshots/{snapshot}",
    summary: "Delete a snapshot of a volume",
    responses: { 204: { description: "the snapshot was deleted" } },
  },
  async ({ services }, c) => {
    await services.volumes.deleteSnapshot(param(c, "name"), param(c, "snapshot"), callContext(c));
    return new Response(null, { status: 204 });
  },
);

const rollback = route(
  {
    ...change,
    method: "post",
    path: "/v1/volumes/{name}/rollback",
    summary: "Roll an unused volume back to a snapshot. Its size and its snapshots do not change",
    body: named("RollbackVolumeRequest", rollbackVolumeSchema),
    responses: { 200: { description: "the volume", schema: Volume } },
  },
  async ({ services }, c, { body }) =>
    json(await services.volumes.rollback(param(c, "name"), body, callContext(c))),
);

const setCopies = route(
  {
    ...change,
    method: "put",
    path: "/v1/volumes/{name}/copies",
    summary: "Keep a volume on a number of nodes. Responds when another node has a current copy",
    body: named("VolumeCopiesRequest", volumeCopiesSchema),
    responses: { 200: { description: "the volume", schema: Volume } },
  },
  async ({ services }, c, { body }) =>
    json(await services.volumes.setCopies(param(c, "name"), body, callContext(c))),
);

const recover = route(
  {
    method: "post",
    path: "/v1/volumes/{name}/recover",
    role: "admin",
    // The volume's node is lost.
    target: "local",
    ownership: "none",
    summary: "Continue a lost node's volume on another node, from its last copy",
    tag,
    body: recoverRequestSchema,
    mayOmitBody: true,
    responses: { 200: { description: "the volume on its new node", schema: Volume } },
  },
  async ({ services }, c, { body }) =>
    json(await services.volumes.recover(param(c, "name"), body, callContext(c))),
);

export const volumeRoutes: readonly Route[] = [
  ...[create, list, info, remove, resize, setCopies, recover],
  ...[createSnapshot, listSnapshots, removeSnapshot, rollback],
];
