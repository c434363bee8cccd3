/** Pages that say why an artifact is kept, and why a template or snapshot is not ready. */
import type { Hono } from "hono";
import { AppError } from "../../domain/index.ts";
import { commandLines } from "../models/command-lines.ts";
import type { Ui, UiContext, UiEnv } from "./context.ts";
import { templateWhy } from "../fragments/why.ts";
import { redoLink } from "../actions/template-jobs.ts";
import { nothing } from "../frame/html.ts";
import { artifactPage } from "../pages/artifact.ts";
import { templateWhyPage, nodeWhyPage } from "../pages/why.ts";
import { createNames } from "../models/lookups.ts";
import { status } from "../frame/status.ts";
import { nodeWhy } from "../models/replicas.ts";

export function registerWhy(app: Hono<UiEnv>, ui: Ui): void {
  app.get("/artifacts/:id", async (c) => {
    const visitor = c.get("visitor");
    const { services } = visitor;
    const found = services.artifacts.get(c.req.param("id"));
    const id = found.artifact_id;
    const artifact = { ...found, provenance_status: await services.artifacts.provenanceStatus(id) };
    return ui.show(c, {
      title: `${status(artifact.status).word}: root filesystem ${id}`,
      tone: status(artifact.status).tone,
      section: "storage",
      jsonUrl: `/v1/artifacts/${id}`,
      command: commandLines.of("artifact", "info", id),
      body: artifactPage(artifact, visitor),
    });
  });
  // The API itself does not accept the page's session.
  app.get("/artifacts/:id/packages", async (c) => {
    const request = { route: "GET /v1/artifacts/{id}/packages", params: c.req.param() } as const;
    return c.json(await c.get("visitor").call<object>(request));
  });
  app.get("/templates/:id/why", (c) =>
    showWhy(
      ui,
      c,
      "templates",
      c.get("visitor").services.templates.get(c.req.param("id")).template_id,
    ),
  );
  app.get("/snapshots/:id/why", (c) =>
    showWhy(
      ui,
      c,
      "snapshots",
      c.get("visitor").services.snapshots.get(c.req.param("id")).snapshot_id,
    ),
  );
}

/** Reports on all nodes, or on the node that the address names. */
async function showWhy(ui: Ui, c: UiContext, section: "templates" | "snapshots", id: string) {
  const { services } = c.get("visitor");
  const [href, node = ""] = [`/ui/${section}/${id}`, c.req.query("node")];
  const view = {
    section,
    jsonUrl: `/v1/templates/${id}/why`,
    command: commandLines.whyTemplate(id),
  };
  if (node === "") {
    const title = "Why is it not ready on a node?";
    const back = { href, name: createNames(services).template(id) };
    const body = templateWhyPage(title, back, templateWhy(id, c.get("visitor")));
    return ui.show(c, { ...view, title, tone: "idle", body });
  }
  const why = (await services.templates.explain(id)).nodes.find(({ node_id }) => node_id === node);
  if (why === undefined) throw new AppError("node_not_found", `there is no node ${node}`);
  const title = why.ready ? `It is ready on ${node}` : `Why is it not ready on ${node}?`;
  const redo = why.ready ? nothing : redoLink(services.templates.get(id), [node], c.get("visitor"));
  const body = nodeWhyPage(title, nodeWhy(why), href, redo);
  return ui.show(c, { ...view, title, tone: why.ready ? "ok" : "warn", body });
}
