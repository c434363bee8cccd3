/** Routes for private networks between sandboxes. */
import { z } from "zod";
import {
  createNetworkSchema,
  forkNetworkSchema,
  joinNetworkSchema,
  networkRecordSchema,
  ownerFilter,
  ownerFilterSchema,
} from "../../../domain/index.ts";
import { API_HEADERS, json } from "../kit/response.ts";
import { flag, param, route, type Route } from "../kit/route.ts";
import { listSchema, named } from "./schemas.ts";
import { callContext } from "./templates.ts";

const Network = named("Network", networkRecordSchema);
const local = { target: "local", ownership: "none", tag: "networks" } as const;
const ofSandbox = {
  path: "/v1/sandboxes/{id}/networks/{network}",
  role: "use",
  target: "sandbox",
  ownership: "sandbox",
  tag: "networks",
} as const;
const done = () => new Response(null, { status: 204, headers: API_HEADERS });

const create = route(
  {
    method: "post",
    path: "/v1/networks",
    role: "use",
    ...local,
    summary: "Create a private network in the caller's project",
    body: named("CreateNetworkRequest", createNetworkSchema),
    responses: { 201: { description: "the network", schema: Network } },
  },
  async ({ services }, c, { body }) => {
    c.set("subject", body.name);
    return json(await services.networks.create(body, callContext(c)), 201, {
      location: `/v1/networks/${body.name}`,
    });
  },
);

const list = route(
  {
    method: "get",
    path: "/v1/networks",
    role: "read",
    ...local,
    summary: "The private networks, by name",
    query: z.strictObject({ owner: ownerFilterSchema }),
    responses: { 200: { description: "the networks", schema: listSchema(Network) } },
  },
  ({ services }, _c, { query }) =>
    json({ items: services.networks.list().filter(ownerFilter(query.owner)) }),
);

const info = route(
  {
    method: "get",
    path: "/v1/networks/{name}",
    role: "read",
    ...local,
    summary: "One network, with the addresses and names of its members",
    responses: { 200: { description: "the network", schema: Network } },
  },
  async ({ services }, c) => json(await services.networks.get(param(c, "name"))),
);

const remove = route(
  {
    method: "delete",
    path: "/v1/networks/{name}",
    role: "use",
    ...local,
    summary:
      "Delete a network. It must be empty, unless its sandboxes are deleted or disconnected too",
    query: z.strictObject({
      disconnect: ownerFilterSchema.describe(
        "CLIENT or CLIENT:ID: first disconnects the sandboxes of this `owner` whose main " +
          "command does not run",
      ),
      with_sandboxes: flag
        .optional()
        .describe("first deletes the network's sandboxes, with their disks"),
    }),
    responses: { 204: { description: "deleted" } },
  },
  ({ services }, c, { query: { disconnect, with_sandboxes: withSandboxes } }) =>
    services.networks
      .delete(param(c, "name"), callContext(c), { disconnect, withSandboxes })
      .then(done),
);

const change = (operation: "pause" | "resume", verb: string) =>
  route(
    {
      method: "post",
      path: `/v1/networks/{name}/${operation}`,
      role: "use",
      ...local,
      summary: `${verb} the sandboxes of a network, and of the networks that shared members connect to it`,
      responses: { 204: { description: "done" } },
    },
    ({ services }, c) => services.networks[operation](param(c, "name"), callContext(c)).then(done),
  );

const fork = route(
  {
    method: "post",
    path: "/v1/networks/{name}/fork",
    role: "use",
    ...local,
    summary:
      "Copy a network and the networks that shared members connect to it, with their running " +
      "sandboxes and open connections",
    body: named("ForkNetworkRequest", forkNetworkSchema),
    responses: { 201: { description: "the new networks", schema: listSchema(Network) } },
  },
  async ({ services }, c, { body }) =>
    json(
      { items: await services.networks.fork(param(c, "name"), body.count ?? 1, callContext(c)) },
      201,
    ),
);

const join = route(
  {
    method: "put",
    ...ofSandbox,
    summary: "Add a sandbox to a network of its project, or replace its aliases there",
    body: named("JoinNetworkRequest", joinNetworkSchema),
    responses: { 200: { description: "the network", schema: Network } },
  },
  async ({ services }, c, { body }) => {
    c.set("object", param(c, "network"));
    return json(await services.networks.join(param(c), param(c, "network"), body, callContext(c)));
  },
);

const leave = route(
  {
    method: "delete",
    ...ofSandbox,
    summary: "Take a sandbox out of a network",
    responses: { 204: { description: "the sandbox is no longer a member" } },
  },
  ({ services }, c) => {
    c.set("object", param(c, "network"));
    return services.networks.leave(param(c), param(c, "network")).then(done);
  },
);

export const networkRoutes: readonly Route[] = [
  create,
  list,
  info,
  remove,
  change("pause", "Pause"),
  change("resume", "Resume"),
  fork,
  join,
  leave,
];
