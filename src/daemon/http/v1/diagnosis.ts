/** Routes for the findings of `doctor`, and for the daemon's part of a debug bundle. */
import { z } from "@hono/zod-openapi";
import { diagnose, AppError } from "../../../domain/index.ts";
import { json } from "../kit/response.ts";
import { route, flag } from "../kit/route.ts";
import { named } from "./schemas.ts";
import { callContext } from "./templates.ts";

const findingSchema = z.object({
  check: z.string().describe("what was checked, such as disk or quorum; may occur several times"),
  result: z.enum(["ok", "warn", "fail"]),
  detail: z.string(),
  fix: z.string().optional().describe("how to fix the problem"),
});

export const doctorRoute = route(
  {
    method: "get",
    path: "/v1/doctor",
    role: "read",
    target: "local",
    ownership: "none",
    summary: "Check this node and its cluster, with a fix for each problem",
    tag: "operations",
    query: z.strictObject({
      url: z
        .url({ protocol: /^https?$/, error: "must be a URL such as https://registry.example.com" })
        .optional()
        .describe(
          "also sends a HEAD request to this server, through the node's proxy; needs the role " +
            "`admin`",
        ),
    }),
    responses: {
      200: {
        description: "the findings, also if checks have failed",
        schema: z.object({ items: z.array(named("Finding", findingSchema)) }),
      },
    },
  },
  async ({ services, clock }, c, { query }) =>
    json({ items: await diagnose(services, callContext(c), clock.now(), query) }),
);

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
