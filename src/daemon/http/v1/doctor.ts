/** Route for the findings of `doctor`. */
import { z } from "zod";
import { diagnose } from "../../../domain/index.ts";
import { json } from "../kit/response.ts";
import { route } from "../kit/route.ts";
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
    json({ items: await diagnose(services, callContext(c), clock.now(), query.url) }),
);
