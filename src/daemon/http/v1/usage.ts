/** Routes for what projects use of their quotas, and what they have consumed. */
import { z } from "zod";
import { USAGE_PERIODS, auditTime, usageCsv } from "../../../domain/index.ts";
import { json } from "../kit/response.ts";
import { param, route, type Route } from "../kit/route.ts";
import { ProjectQuota, Usage } from "./schemas.ts";

const common = {
  method: "get",
  role: "read",
  target: "local",
  ownership: "none",
  tag: "projects",
} as const;
const time = z.string().min(1).max(64).optional();
const UNANSWERED_HEADER = "X-Unanswered-Nodes";

const quota = route(
  {
    ...common,
    path: "/v1/projects/{name}/quota",
    summary: "A project's limits, and how much of each it uses on all nodes",
    responses: { 200: { description: "limits and use", schema: ProjectQuota } },
  },
  async ({ services }, c) => json(await services.usage.quota(param(c, "name"))),
);

const report = route(
  {
    ...common,
    path: "/v1/usage",
    summary:
      "What projects have consumed on all nodes. A project's token gets only its own " +
      "project's usage",
    query: z.strictObject({
      project: z
        .string()
        .min(1)
        .max(256)
        .optional()
        .describe("only this project; it may be a deleted project"),
      since: time.describe("an age such as 2h or 7d, or a date; default: the start of the month"),
      until: time.describe("an age or a date; default: now"),
      period: z
        .enum(USAGE_PERIODS)
        .optional()
        .describe("the period that each row covers, in UTC; default: total"),
      format: z.enum(["json", "csv"]).optional(),
    }),
    responses: {
      200: {
        description: "the usage",
        schema: Usage,
        orTypes: ["text/csv"],
        headers: {
          [UNANSWERED_HEADER]: "with CSV: the nodes that did not respond, if there are any",
        },
      },
    },
  },
  async ({ services, clock }, _c, { query: { format, since, until, ...rest } }) => {
    const now = clock.now();
    const found = await services.usage.report({
      ...rest,
      ...(since === undefined ? {} : { since: auditTime(since, now, "since") }),
      ...(until === undefined ? {} : { until: auditTime(until, now, "until") }),
    });
    if (format !== "csv") return json(found);
    const silent = found.unanswered.map(({ node_id }) => node_id).join(",");
    const headers = {
      "content-type": "text/csv; charset=utf-8",
      "content-disposition": 'attachment; filename="usage.csv"',
      ...(silent === "" ? {} : { [UNANSWERED_HEADER]: silent }),
    };
    return new Response(usageCsv(found.items), { headers });
  },
);

export const usageRoutes: readonly Route[] = [quota, report];
