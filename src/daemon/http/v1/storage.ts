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
    summary: "The storage of every node. Nodes with an old or unknown state are queried first",
    tag: "storage",
    query: z.strictObject({ refresh: flag.optional().describe("query all nodes") }),
    responses: {
      200: {
        description: "one entry per node; `error` if the node did not respond",
        schema: StorageStates,
      },
    },
  },
  async ({ services }, _c, { query }) =>
    json(await services.storage.refresh({ force: query.refresh === true })),
);

export const storageRoutes: readonly Route[] = [list];
