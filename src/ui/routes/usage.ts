/** Page about quotas and usage, and its download as CSV. */
import type { Hono } from "hono";
import {
  type UsageReport,
  isAppError,
  toApiPath,
  usageCsv,
  withoutUndefined,
} from "../../domain/index.ts";
import { commandLines } from "../models/command-lines.ts";
import { unlessRefused } from "../models/lookups.ts";
import { takeListPage } from "../models/paging.ts";
import { USAGE_COLUMNS, type UsageChoice, usagePage, usageRefusal } from "../pages/usage.ts";
import { pagePath } from "./addresses.ts";
import type { Ui, UiEnv } from "./context.ts";
import { catchRefusal } from "./form-requests.ts";

const toQuery = ({ project, from, to, period }: UsageChoice) =>
  withoutUndefined({
    project: project || undefined,
    since: from || undefined,
    // The last day belongs to the period.
    until: to ? `${to}T23:59:59Z` : undefined,
    period: period || (project ? "day" : undefined),
  });

export function registerUsage(app: Hono<UiEnv>, ui: Ui): void {
  app.get("/usage", async (c) => {
    const visitor = c.get("visitor");
    const { services } = visitor;
    const project = c.req.query("project")?.trim() || visitor.caller.project;
    const choice = { ...c.req.query(), project: project ?? "" };
    const query = toQuery(choice);
    const request = { route: "GET /v1/usage", query } as const;
    const title = project === undefined ? "Usage" : `Usage of ${project}`;
    const view = { title, tone: "idle", section: "usage" } as const;
    const report = await catchRefusal(() => visitor.call<UsageReport>(request));
    if (isAppError(report))
      return ui.show(c, { ...view, body: usageRefusal(title, choice, report) }, report.row.status);
    if (c.req.query("format") === "csv") {
      const name = report.unanswered.length === 0 ? "usage" : "usage-incomplete";
      return c.body(usageCsv(report.items), 200, {
        "content-type": "text/csv; charset=utf-8",
        "content-disposition": `attachment; filename="${name}.csv"`,
      });
    }
    const known =
      project === undefined ? undefined : unlessRefused(() => services.projects.get(project));
    const quota = known && (await services.usage.quota(known.name));
    const rows = takeListPage(report.items, pagePath(c), (row) => [row.project], {
      columns: USAGE_COLUMNS,
    });
    const options = Object.entries(query).flatMap(([name, value = ""]) => [`--${name}`, value]);
    return ui.show(c, {
      ...view,
      jsonUrl: toApiPath(request),
      command: commandLines.of("usage", ...options),
      body: usagePage(title, report, choice, rows, quota),
    });
  });
}
