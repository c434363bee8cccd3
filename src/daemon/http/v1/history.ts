/** Routes for the use of processors, memory and disk: now, and in the last hour and day. */
import { z } from "zod";
import { HISTORY_RANGES, historySchema, nodeUseListSchema } from "../../../domain/index.ts";
import { json } from "../kit/response.ts";
import { param, route, type Route } from "../kit/route.ts";
import { named } from "./schemas.ts";

const common = { method: "get", role: "read", ownership: "none" } as const;
const name = z.string().min(1).max(256).optional();
const range = z
  .enum(HISTORY_RANGES)
  .optional()
  .describe("hour (default), with a point every 30 s, or day, with a point every 10 min");
const responses = { 200: { description: "the points", schema: named("History", historySchema) } };

const history = route(
  {
    ...common,
    path: "/v1/history",
    target: "local",
    summary:
      "Recent resource use of the cluster, a node or a project. A project's token gets only " +
      "that project's use",
    tag: "nodes",
    query: z.strictObject({
      range,
      node: name.describe("only this node; default: the sum of all nodes"),
      project: name.describe("only this project's running sandboxes; default: whole hosts"),
    }),
    responses,
  },
  async ({ services }, _c, { query }) =>
    json(await services.history.read({ ...query, range: query.range ?? "hour" })),
);

const latest = route(
  {
    ...common,
    path: "/v1/history/latest",
    target: "local",
    summary: "The current resource use of each node",
    tag: "nodes",
    responses: {
      200: { description: "one entry per node", schema: named("NodeUseList", nodeUseListSchema) },
    },
  },
  async ({ services }) => json(await services.history.latest()),
);

const ofSandbox = route(
  {
    ...common,
    path: "/v1/sandboxes/{id}/history",
    target: "sandbox",
    summary: "A sandbox's recent resource use on its hosts",
    tag: "sandboxes",
    query: z.strictObject({ range }),
    responses,
  },
  async ({ services }, c, { query }) =>
    json(await services.history.ofSandbox(param(c), query.range ?? "hour")),
);

export const historyRoutes: readonly Route[] = [history, latest, ofSandbox];
