import { z } from "@hono/zod-openapi";
import { pageOfAll } from "../../control/records/pages.ts";
import { json } from "../kit/response.ts";
import { param, route, type Route } from "../kit/route.ts";
import { Node, pageSchema, pageQuery } from "./schemas.ts";

const tag = "nodes";

const list = route(
  {
    method: "get",
    path: "/v1/nodes",
    role: "read",
    target: "local",
    ownership: "none",
    summary: "Known nodes by id: all of them, or one page",
    tag,
    query: z.strictObject(pageQuery),
    responses: { 200: { description: "the nodes", schema: pageSchema(Node) } },
  },
  ({ services }, _c, { query }) =>
    json(pageOfAll(services.nodes.list(), query, ({ node_id }) => node_id)),
);

const self = route(
  {
    method: "get",
    path: "/v1/nodes/self",
    role: "read",
    target: "local",
    ownership: "none",
    summary: "The node that receives the request",
    tag,
    responses: { 200: { description: "this node", schema: Node } },
  },
  ({ services }) => json(services.nodes.get("self")),
);

const info = route(
  {
    method: "get",
    path: "/v1/nodes/{id}",
    role: "read",
    target: "local",
    ownership: "none",
    summary: "One node, by id or address",
    tag,
    responses: { 200: { description: "the node", schema: Node } },
  },
  ({ services }, c) => json(services.nodes.get(param(c))),
);

export const nodeRoutes: readonly Route[] = [list, self, info];
