/** Forms that change a template's name, labels and protection. */
import type { Hono } from "hono";
import type { TemplateInfo } from "../../domain/index.ts";
import {
  act,
  actOrAgain,
  showConfirmation,
  readForm,
  withNotice,
  type FormBody,
} from "./actions.ts";
import { commandLines } from "../models/command-lines.ts";
import type { Ui, UiContext, UiEnv } from "./context.ts";
import { html } from "../frame/html.ts";
import { createSubmissions, type Submissions } from "./submissions.ts";
import { labelChanges, labelLines, parseLabels } from "../models/tags.ts";
import { sentence, templateName } from "../models/templates.ts";

/** Registers the forms for templates and for snapshots, which are stored as templates. */
export function registerEdits(app: Hono<UiEnv>, ui: Ui): void {
  const submissions = createSubmissions<string>();
  registerRename(app, ui, submissions);
  registerLabels(app, ui, submissions);
  registerProtection(app, ui, submissions);
}

const pathOfTemplate = ({ kind, template_id: id }: TemplateInfo): string => `/ui/${kind}s/${id}`;
const templateSection = ({ kind }: TemplateInfo) => `${kind}s` as const;

function registerRename(app: Hono<UiEnv>, ui: Ui, submissions: Submissions<string>): void {
  const { services } = ui;
  const show = (c: UiContext, problem?: string, sent?: FormBody) => {
    const template = services.templates.get(c.req.param("id") ?? "");
    const id = template.template_id;
    const isTemplate = template.kind === "template";
    const what = {
      title: `Rename ${templateName(template)}`,
      effects: isTemplate
        ? [
            "The name can be used instead of the id. It is also a tag.",
            "Leave it blank to remove the name.",
          ]
        : ["Several snapshots may have the same name."],
      action: `/ui/templates/${id}/rename`,
      verb: "Save name",
      kind: "primary" as const,
      command: commandLines.rename(id, template.display_name),
      back: pathOfTemplate(template),
      fields: html`<div class="field">
        <label for="display-name">Name</label
        ><input
          id="display-name"
          name="display_name"
          value="${sent?.["display_name"] ?? template.display_name}"
          maxlength="${isTemplate ? 64 : 256}"
          autocomplete="off"
          spellcheck="false"
          autocapitalize="off"
        />
      </div>`,
    };
    return problem === undefined
      ? showConfirmation(ui, c, templateSection(template), what)
      : showConfirmation(ui, c, templateSection(template), { ...what, problem }, 422);
  };
  app.get("/templates/:id/rename", (c) => show(c));
  app.post("/templates/:id/rename", (c) =>
    actOrAgain(
      c,
      submissions,
      async (form, context) => {
        const name = (form["display_name"] ?? "").trim();
        const template = await services.templates.rename(c.req.param("id"), name, context);
        return withNotice(pathOfTemplate(template), "template-renamed");
      },
      (error, form) =>
        ["invalid_request", "name_taken"].includes(error.code)
          ? show(c, sentence(error.message), form)
          : undefined,
    ),
  );
}

function registerLabels(app: Hono<UiEnv>, ui: Ui, submissions: Submissions<string>): void {
  const { services } = ui;
  const show = (c: UiContext, problem?: string, sent?: FormBody) => {
    const template = services.templates.get(c.req.param("id") ?? "");
    const id = template.template_id;
    const lines = labelLines(template.labels);
    const what = {
      title: `Labels of ${templateName(template)}`,
      effects: ["Only your changes are saved. Labels that others set meanwhile stay."],
      action: `/ui/templates/${id}/labels`,
      verb: "Save labels",
      kind: "primary" as const,
      command: commandLines.label(id, template.labels),
      back: pathOfTemplate(template),
      fields: html`<input type="hidden" name="shown" value="${sent?.["shown"] ?? lines}" />
        <div class="field">
          <label for="labels">Labels, one on a line: key=value</label
          ><textarea id="labels" name="labels" rows="6" spellcheck="false" autocapitalize="off">
${sent?.["labels"] ?? lines}</textarea>
        </div>`,
    };
    return problem === undefined
      ? showConfirmation(ui, c, templateSection(template), what)
      : showConfirmation(ui, c, templateSection(template), { ...what, problem }, 422);
  };
  app.get("/templates/:id/labels", (c) => show(c));
  app.post("/templates/:id/labels", async (c) => {
    const form = await readForm(c);
    const wanted = parseLabels(form["labels"] ?? "");
    if (typeof wanted === "string") return show(c, wanted, form);
    const shown = parseLabels(form["shown"] ?? "");
    const labels = labelChanges(typeof shown === "string" ? {} : shown, wanted);
    return act(c, submissions, async (_form, context) => {
      const template =
        Object.keys(labels).length === 0
          ? services.templates.get(c.req.param("id"))
          : await services.templates.label(c.req.param("id"), { labels }, context);
      return withNotice(pathOfTemplate(template), "labels-saved");
    });
  });
}

function registerProtection(app: Hono<UiEnv>, ui: Ui, submissions: Submissions<string>): void {
  const { services } = ui;
  for (const isProtected of [true, false]) {
    const verb = isProtected ? "protect" : "unprotect";
    app.get(`/templates/:id/${verb}`, (c) => {
      const template = services.templates.get(c.req.param("id"));
      const id = template.template_id;
      return showConfirmation(ui, c, templateSection(template), {
        title: `${isProtected ? "Protect" : "Unprotect"} ${templateName(template)}?`,
        effects: isProtected
          ? [
              "It cannot be deleted, not even by force or by retention.",
              "Anybody who may make changes can end the protection.",
            ]
          : ["People and retention can delete it again."],
        action: `/ui/templates/${id}/${verb}`,
        verb: isProtected ? "Protect" : "Unprotect",
        kind: isProtected ? "primary" : "danger",
        command: commandLines.protect(template, isProtected),
        back: pathOfTemplate(template),
      });
    });
    app.post(`/templates/:id/${verb}`, (c) =>
      act(c, submissions, async (_form, context) => {
        const id = c.req.param("id");
        const template = await services.templates.protect(id, isProtected, context);
        const code = isProtected ? "template-protected" : "template-unprotected";
        return withNotice(pathOfTemplate(template), code);
      }),
    );
  }
}
