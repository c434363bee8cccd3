/** Route for the disks of all nodes: how full they are, and what may still be written. */
import { z } from "@hono/zod-openapi";
import { json } from "../kit/response.ts";
import { flag, route, type Route } from "../kit/route.ts";
import { StorageStates } from "./schemas.ts";

const list = route(
  {
    method: "get",
    path: "/v1/storage",
    role: "read",
    target: "local",
    ownership: "none",
    summary: "The storage of every node, and what takes the space of its data folder",
    tag: "storage",
    query: z.strictObject({
      refresh: flag
        .optional()
        .describe("query all nodes, also those that seem to be down, and reuse no measurement"),
    }),
    responses: {
      200: {
        description: "one entry per node; `error` if the node did not respond",
        schema: StorageStates,
      },
    },
  },
  async ({ services }, _c, { query }) =>
    json(await services.storage.measure({ force: query.refresh === true })),
);

export const storageRoutes: readonly Route[] = [list];
