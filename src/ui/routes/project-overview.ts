/** The first page of a visitor whose token belongs to a project. */
import { projectOverviewPage } from "../pages/project-overview.ts";
import type { Ui, UiContext } from "./context.ts";
import { readRowContext } from "./sandboxes.ts";

const MAX_SANDBOXES = 8;

export async function showProjectOverview(
  ui: Ui,
  c: UiContext,
  project: string,
): Promise<Response> {
  const { services } = c.get("visitor");
  const [quota, usage, page] = await Promise.all([
    services.usage.quota(project),
    services.usage.report({ project }),
    services.sandboxes.list({ cluster: true, limit: MAX_SANDBOXES }),
  ]);
  const rows = {
    boxes: page.items,
    isPartial: page.next_token !== undefined,
    ...(await readRowContext(ui, c, page.items)),
  };
  return ui.show(c, {
    title: `Project ${project}`,
    tone: "idle",
    section: "overview",
    body: projectOverviewPage(services.projects.get(project), quota, usage, rows),
  });
}
