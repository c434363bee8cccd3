/** Routes for volumes, which outlive sandboxes. */
import { json } from "../kit/response.ts";
import { param, route, type Route } from "../kit/route.ts";
import { CreateVolume, Volume, VolumeListed } from "./schemas.ts";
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
    summary: "Create an empty volume: on this node if it can, unless `node` says otherwise",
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
    summary: "The volumes of all nodes, by name; those of nodes in `unanswered` are `unreachable`",
    tag,
    responses: { 200: { description: "the volumes", schema: VolumeListed } },
  },
  async ({ services }) => json(await services.volumes.list()),
);

const info = route(
  {
    method: "get",
    path: "/v1/volumes/{name}",
    role: "read",
    target: "local",
    ownership: "none",
    summary: "One volume of any node, and the sandboxes that have it",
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
    ownership: "none",
    summary: "Delete a volume with everything in it",
    tag,
    responses: { 204: { description: "the volume was deleted" } },
  },
  async ({ services }, c) => {
    await services.volumes.delete(param(c, "name"), callContext(c));
    return new Response(null, { status: 204 });
  },
);

export const volumeRoutes: readonly Route[] = [create, list, info, remove];
