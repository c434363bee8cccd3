/**
 * Reports why something is kept or not ready, and who uses it, with the same services as the API.
 */
import type { Hono } from "hono";
import { AppError, isAppError } from "../../domain/index.ts";
import { commandLines } from "../models/command-lines.ts";
import type { Ui, UiContext, UiEnv } from "./context.ts";
import { artifactWhy, refTable, errorReport, templateWhy } from "../fragments/why.ts";
import { redoOnNode } from "../fragments/replica-table.ts";
import { nothing, type Html } from "../frame/html.ts";
import type { PageView } from "../frame/layout.ts";
import { artifactPage } from "../pages/artifact.ts";
import { reportPage, nodeWhyPage } from "../pages/why.ts";
import { findJob, createNames } from "../models/lookups.ts";
import { status } from "../frame/status.ts";
import { nodeWhy, sentence } from "../models/templates.ts";

interface ReportView {
  readonly id: string;
  readonly path: string;
  readonly title: string;
  readonly section: PageView["section"];
  readonly back: { readonly href: string; readonly name: string };
  readonly jsonUrl: string;
  readonly command: string;
}

/** Shows the report, or the error in its place. */
async function showReport(ui: Ui, c: UiContext, what: ReportView, load: () => Promise<Html>) {
  let body: Html;
  try {
    body = await load();
  } catch (error) {
    if (!isAppError(error)) throw error;
    body = errorReport(what.id, what.path, sentence(error.message));
  }
  return ui.show(c, {
    title: what.title,
    tone: "idle",
    section: what.section,
    path: what.path,
    jsonUrl: what.jsonUrl,
    command: what.command,
    body: reportPage(what.title, what.back, body),
  });
}

export function registerWhy(app: Hono<UiEnv>, ui: Ui): void {
  const { services, clock } = ui;
  app.get("/artifacts/:id", async (c) => {
    const found = services.artifacts.get(c.req.param("id"));
    const id = found.artifact_id;
    const artifact = { ...found, provenance_status: await services.artifacts.provenanceStatus(id) };
    return ui.show(c, {
      title: `${status(artifact.status).word}: root filesystem ${id}`,
      tone: status(artifact.status).tone,
      section: "storage",
      path: `/ui/artifacts/${id}`,
      jsonUrl: `/v1/artifacts/${id}`,
      command: commandLines.whyArtifact(id),
      body: artifactPage(artifact, clock.now()),
    });
  });
  app.get("/artifacts/:id/why", (c) => {
    const { artifact_id: id } = services.artifacts.get(c.req.param("id"));
    const path = `/ui/artifacts/${id}/why`;
    const what: ReportView = {
      id: `why-${id}`,
      path,
      title: "Why is it kept?",
      section: "storage",
      back: { href: `/ui/artifacts/${id}`, name: id },
      jsonUrl: `/v1/artifacts/${id}/why`,
      command: commandLines.whyArtifact(id),
    };
    return showReport(ui, c, what, async () =>
      artifactWhy(await services.artifacts.explain(id), path, createNames(services), clock.now()),
    );
  });
  registerOfTemplates(app, ui);
}

/** Registers the routes for templates and for snapshots, which are stored as templates. */
function registerOfTemplates(app: Hono<UiEnv>, ui: Ui): void {
  const { services, clock } = ui;
  for (const section of ["templates", "snapshots"] as const) {
    const find = (c: UiContext, name: string) => {
      const requested = c.req.param("id") ?? "";
      const found =
        section === "snapshots"
          ? services.snapshots.get(requested)
          : services.templates.get(requested);
      const id = "snapshot_id" in found ? found.snapshot_id : found.template_id;
      const href = `/ui/${section}/${id}`;
      const label = createNames(services).template(id);
      return { id, path: `${href}/${name}`, back: { href, name: label } };
    };
    app.get(`/${section}/:id/why`, async (c) => {
      const { id, path, back } = find(c, "why");
      const node = c.req.query("node") ?? "";
      if (node !== "") return showNode(ui, c, { id, node, section, href: back.href });
      const what: ReportView = {
        id: `why-${id}`,
        path,
        title: "Why is it not ready on a node?",
        section,
        back,
        jsonUrl: `/v1/templates/${id}/why`,
        command: commandLines.whyTemplate(id),
      };
      return showReport(ui, c, what, async () =>
        templateWhy(await services.templates.explain(id), path, createNames(services)),
      );
    });
    app.get(`/${section}/:id/refs`, (c) => {
      const { id, path, back } = find(c, "refs");
      const what: ReportView = {
        id: `refs-${id}`,
        path,
        title: "Users",
        section,
        back,
        jsonUrl: `/v1/snapshots/${id}/runtime-refs`,
        command: commandLines.whyTemplate(id),
      };
      return showReport(ui, c, what, async () =>
        refTable(id, await services.refs.list(id), path, createNames(services), clock.now()),
      );
    });
  }
}

/** Shows one node's state of a template or snapshot. */
async function showNode(
  ui: Ui,
  c: UiContext,
  of: { id: string; node: string; section: "templates" | "snapshots"; href: string },
): Promise<Response> {
  const { id, node, section, href } = of;
  const why = (await ui.services.templates.explain(id)).nodes.find(
    (other) => other.node_id === node,
  );
  if (why === undefined) throw new AppError("node_not_found", `there is no node ${node}`);
  const title = why.ready ? `It is ready on ${node}` : `Why is it not ready on ${node}?`;
  const job = findJob(ui.services, ui.services.templates.get(id).job_id);
  const redo = why.ready || section === "snapshots" ? nothing : redoOnNode(id, node, job);
  return ui.show(c, {
    title,
    tone: why.ready ? "ok" : "warn",
    section,
    path: `${href}/why?${new URLSearchParams({ node }).toString()}`,
    jsonUrl: `/v1/templates/${id}/why`,
    command: commandLines.whyTemplate(id),
    body: nodeWhyPage(title, nodeWhy(why), href, redo),
  });
}
