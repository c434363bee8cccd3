/** Routes that download bundles from a node with the files, and import uploaded ones. */
import type { Hono } from "hono";
import { AppError, isAppError, parseTemplateId } from "../../domain/index.ts";
import type { ArtifactInfo, NodeFact } from "../../domain/index.ts";
import { showConfirmation, callContext, withNotice } from "./actions.ts";
import { assertToken } from "./form-requests.ts";
import {
  exportPlan,
  exportedSnapshot,
  exportedTemplate,
  holderLink,
  toImportRequest,
  importErrorText,
  type Exported,
  type ImportFields,
} from "../models/bundles.ts";
import { commandLines } from "../models/command-lines.ts";
import type { Ui, UiContext, UiEnv, UploadForm } from "./context.ts";
import { html, join, type Html } from "../frame/html.ts";
import { importPage } from "../pages/import.ts";
import { createSubmissions, type Submissions } from "./submissions.ts";

export function registerBundles(app: Hono<UiEnv>, ui: Ui): void {
  registerExport(app, ui);
  registerImport(app, ui);
}

/** Returns the result of the query, or undefined if it throws. */
function known<T>(query: () => T): T | undefined {
  try {
    return query();
  } catch (error) {
    if (isAppError(error)) return undefined;
    throw error;
  }
}

const MAX_LISTED = 3;

function registerExport(app: Hono<UiEnv>, ui: Ui): void {
  const { services, bundleFiles } = ui;
  const links = (holders: readonly string[], path: string): Html =>
    join(
      holders.slice(0, MAX_LISTED).map((id) => {
        const node = known<NodeFact>(() => services.nodes.get(id));
        const { href, isItsOwn } = holderLink(id, node, path);
        return html`<a class="btn" href="${href}">${isItsOwn ? "Export on" : "See"} ${id}</a>`;
      }),
    );
  for (const section of ["templates", "snapshots"] as const) {
    const find = (c: UiContext): Exported => {
      const requested = c.req.param("id") ?? "";
      if (section === "snapshots") return exportedSnapshot(services.snapshots.get(requested));
      const template = services.templates.get(requested);
      const artifact = known<ArtifactInfo>(() => services.artifacts.get(template.artifact_id));
      return exportedTemplate(template, artifact);
    };
    app.get(`/${section}/:id/export`, (c) => {
      const what = find(c);
      const base = `/ui/${section}/${what.id}`;
      const { effects, blocked } = exportPlan(what, services.nodeId);
      return showConfirmation(ui, c, section, {
        title: `Export ${what.name}`,
        effects,
        action: `${base}/export/file`,
        method: "get",
        verb: "Download bundle",
        kind: "primary",
        command: commandLines.exportBundle(what),
        back: base,
        ...(blocked === undefined
          ? {}
          : { blocked, wayOut: links(what.holders, `${base}/export`) }),
      });
    });
    app.get(`/${section}/:id/export/file`, async (c) => {
      const { mayChange, denial } = c.get("access");
      if (!mayChange) throw new AppError("forbidden", denial);
      const { id } = find(c);
      const context = { ...callContext(c), signal: c.req.raw.signal };
      return bundleFiles.send(ui, id, context, {}, c.env?.outgoing);
    });
  }
}

function registerImport(app: Hono<UiEnv>, ui: Ui): void {
  const submissions = createSubmissions<string>();
  const show = (c: UiContext, fields: ImportFields, error?: AppError) =>
    ui.show(
      c,
      {
        title: error === undefined ? "Import a bundle" : "Not imported: bundle",
        tone: error === undefined ? "idle" : "bad",
        section: "templates",
        path: "/ui/import",
        body: importPage(
          ui.pageContext(c),
          fields,
          error === undefined ? "" : importErrorText(error),
        ),
      },
      error === undefined ? 200 : formStatus(error),
    );
  app.get("/import", (c) => show(c, {}));
  app.post(ui.uploadPath("/import"), async (c) => {
    const form = await ui.bundleFiles.openForm(c.req.raw);
    try {
      assertToken(c, form.fields["csrf_token"]);
      return c.redirect(await takeIn(ui, c, form, submissions), 303);
    } catch (error) {
      if (!isAppError(error) || error.row.status >= 500 || error.code === "forbidden") throw error;
      // Set for the audit row, because the request was refused although the response is a page.
      c.set("failure", error);
      return await show(c, form.fields, error);
    } finally {
      await form.close();
    }
  });
}

const formStatus = ({ row }: AppError): 403 | 409 | 422 | 429 =>
  row.status === 403 || row.status === 409 || row.status === 429 ? row.status : 422;

/** Imports the bundle, and returns the address of the result. */
function takeIn(
  ui: Ui,
  c: UiContext,
  { fields, file }: UploadForm,
  submissions: Submissions<string>,
): Promise<string> {
  const key = fields["idempotency_key"] ?? "";
  return submissions.once(key === "" ? "" : `${c.get("session").id} ${key}`, async () => {
    if (file === undefined) throw new AppError("invalid_request", "choose a bundle file");
    const request = toImportRequest(fields);
    if (request.template_id !== undefined) parseTemplateId(request.template_id);
    const context = { ...callContext(c), signal: c.req.raw.signal };
    const done = await ui.services.bundles.import(file, request, context);
    if (done.outcome === "accepted")
      return withNotice(`/ui/jobs/${done.job_id}`, "bundle-accepted");
    const code = done.outcome === "present" ? "bundle-present" : "bundle-imported";
    return withNotice(`/ui/${done.kind}s/${done.template_id}`, code);
  });
}
