/** Page about quotas and usage. */
import type { Hono } from "hono";
import { commandLines } from "../models/command-lines.ts";
import { usagePage } from "../pages/usage.ts";
import type { Ui, UiEnv } from "./context.ts";

export function registerUsage(app: Hono<UiEnv>, ui: Ui): void {
  const { services } = ui;
  app.get("/usage", async (c) => {
    const project = c.req.query("project") || c.get("access").caller?.project;
    const request = project === undefined ? {} : ({ project, period: "day" } as const);
    const report = await services.usage.report(request);
    const known = services.projects.list().find(({ name }) => name === project);
    const quota = known && (await services.usage.quota(known.name));
    const title = project === undefined ? "Usage" : `Usage of ${project}`;
    const query = project === undefined ? "" : `?project=${encodeURIComponent(project)}`;
    return ui.show(c, {
      title,
      tone: "idle",
      section: "usage",
      path: `/ui/usage${query}`,
      jsonUrl: `/v1/usage${query}`,
      command: commandLines.usage(),
      body: usagePage(title, report, quota),
    });
  });
}
