/** Route for the daemon's part of a debug bundle. */
import { z } from "@hono/zod-openapi";
import { AppError } from "../../../domain/index.ts";
import { json } from "../kit/response.ts";
import { flag, route } from "../kit/route.ts";

export const debugRoute = route(
  {
    method: "get",
    path: "/v1/debug",
    role: "admin",
    target: "local",
    ownership: "none",
    summary: "This node's state and recent log for a bug report, without secrets",
    tag: "operations",
    query: z.strictObject({
      guest_output: flag.optional().describe("include what guests printed, which may be secret"),
    }),
    responses: {
      200: {
        description:
          "the text of each file, by file name; names and texts may change with any release",
        schema: z.object({ files: z.record(z.string(), z.string()), missing: z.array(z.string()) }),
      },
    },
  },
  async ({ debugReport }, _c, { query }) => {
    if (debugReport === undefined) throw new AppError("not_found", "this node makes no reports");
    return json(await debugReport(query.guest_output === true));
  },
);
