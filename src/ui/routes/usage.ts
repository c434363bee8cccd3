/** Page about quotas and usage, and its download as CSV. */
import { Hono } from "hono";
import { USAGE_PERIODS, auditTime, usageCsv, withoutUndefined } from "../../domain/index.ts";
import { commandLines } from "../models/command-lines.ts";
import { USAGE_COLUMNS, usagePage } from "../pages/usage.ts";
import { pagePath } from "./addresses.ts";
import type { Ui, UiContext, UiEnv } from "./context.ts";
import { takeListPage } from "../models/paging.ts";

const DAY_MS = 86_400_000;

/** @throws AppError invalid_request */
function readRequest(c: UiContext, now: number) {
  const { from, to, period: wanted } = c.req.query();
  const project = c.req.query("project") || c.get("access").caller?.project;
  const period =
    USAGE_PERIODS.find((period) => period === wanted) ??
    (project === undefined ? undefined : "day");
  // The last day belongs to the period.
  const until = to
    ? new Date(Date.parse(auditTime(to, now, "until")) + DAY_MS).toISOString()
    : undefined;
  return withoutUndefined({
    project,
    period,
    since: from ? auditTime(from, now, "since") : undefined,
    until,
  });
}

export function registerUsage(app: Hono<UiEnv>, ui: Ui): void {
  const { services, clock } = ui;
  app.get("/usage", async (c) => {
    const request = readRequest(c, clock.now());
    const { project } = request;
    const report = await services.usage.report(request);
    if (c.req.query("format") === "csv") {
      const name = report.unanswered.length === 0 ? "usage" : "usage-incomplete";
      return c.body(usageCsv(report.items), 200, {
        "content-type": "text/csv; charset=utf-8",
        "content-disposition": `attachment; filename="${name}.csv"`,
      });
    }
    const known = services.projects.list().find(({ name }) => name === project);
    const quota = known && (await services.usage.quota(known.name));
    const title = project === undefined ? "Usage" : `Usage of ${project}`;
    return ui.show(c, {
      title,
      tone: "idle",
      section: "usage",
      path: pagePath(c),
      jsonUrl: `/v1/usage?${new URLSearchParams(request as Record<string, string>).toString()}`,
      command: commandLines.usage(),
      body: usagePage(
        title,
        report,
        { project, to: c.req.query("to") },
        takeListPage(report.items, pagePath(c), (row) => [row.project], { columns: USAGE_COLUMNS }),
        quota,
      ),
    });
  });
}
