/** The first page. */
import { commandLines } from "../models/command-lines.ts";
import { MAX_COUNTED } from "../models/paging.ts";
import type { Ui, UiContext } from "./context.ts";
import { overviewPage } from "../pages/overview.ts";
import { newestSandboxes } from "../fragments/sandbox-list.ts";
import { showProjectOverview } from "./project-overview.ts";
import { nameOfJob } from "../models/lookups.ts";
import { readRowContext } from "./sandboxes.ts";
import { emulationNotice } from "../fragments/accelerators.ts";
import { nodeUse } from "../fragments/node-use.ts";

const NEWEST_SANDBOXES = 6;

export async function showOverview(ui: Ui, c: UiContext): Promise<Response> {
  const { services } = c.get("visitor");
  const { project } = c.get("access").caller ?? {};
  if (project !== undefined) return showProjectOverview(ui, c, project);
  const [use, newest] = await Promise.all([
    services.history.latest(),
    services.sandboxes.list({ cluster: true, limit: NEWEST_SANDBOXES, count_up_to: MAX_COUNTED }),
    services.status.caughtUp?.(),
  ]);
  const sandboxes = newestSandboxes(newest, await readRowContext(ui, c, newest.items));
  const state = services.status.overview();
  const recent = services.templates.list({ limit: 8, kind: "template" }).items;
  const nodes = services.nodes.list();
  const waiting = state.attention.length;
  return ui.show(c, {
    title: waiting === 0 ? "Overview" : `(${waiting}) Overview`,
    tone: waiting > 0 ? "bad" : state.active_jobs.length > 0 ? "busy" : "ok",
    section: "overview",
    jsonUrl: "/v1/nodes/self",
    command: commandLines.nodes(),
    refresh: state.active_jobs.length > 0,
    extras: ["graphScript"],
    body: overviewPage(
      state,
      services.cluster.view(),
      { emulation: emulationNotice(nodes), nodes: nodeUse(nodes, use), sandboxes },
      recent,
      c.get("visitor"),
      nameOfJob(services),
    ),
  });
}
