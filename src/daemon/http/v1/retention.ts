/** Route for retention, the automatic deletion of old templates. */
import { z } from "@hono/zod-openapi";
import { duration, durationMs } from "../../host/config.ts";
import { json } from "../kit/response.ts";
import { count, flag, route, type Route } from "../kit/route.ts";
import { RetentionReportView } from "./schemas.ts";
import { callContext } from "./templates.ts";

const apply = route(
  {
    method: "post",
    path: "/v1/retention",
    role: "write",
    target: "local",
    ownership: "none",
    summary: "Apply the retention policy now, or only list what it would delete",
    tag: "retention",
    query: z.strictObject({
      dry_run: flag.optional(),
      keep_last: count(0, 1_000).optional().describe("overrides the setting retention_keep_last"),
      unused_ttl: duration("0s, 15m or 720h")
        .transform(durationMs)
        .optional()
        .describe("overrides the setting retention_unused_ttl, for example 720h"),
    }),
    responses: {
      200: {
        description: "the deleted templates with reasons, and the kept ones",
        schema: RetentionReportView,
      },
    },
  },
  async ({ services }, c, { query }) => {
    const { dry_run: dryRun = false, keep_last, unused_ttl: unused_ttl_ms } = query;
    const policy = {
      ...(keep_last === undefined ? {} : { keep_last }),
      ...(unused_ttl_ms === undefined ? {} : { unused_ttl_ms }),
    };
    return json(await services.retention.apply({ dryRun, policy }, callContext(c)));
  },
);

export const retentionRoutes: readonly Route[] = [apply];
