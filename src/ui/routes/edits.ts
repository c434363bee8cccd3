/** Forms that change a template's name, labels, protection, sharing and default of sleep. */
import type { Hono } from "hono";
import { z } from "zod";
import { defaultSleepAfterS, durationText, type TemplateInfo } from "../../domain/index.ts";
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
import { FORMATS } from "../models/inputs.ts";
import { registerForm } from "./forms.ts";
import { html } from "../frame/html.ts";
import { createSubmissions, type Submissions } from "./submissions.ts";
import { userLabels } from "../models/labels.ts";
import { labelChanges, labelLines, parseLabels } from "../models/tags.ts";
import { sentence, templateName } from "../models/templates.ts";

/** Registers the forms for templates and for snapshots, which are stored as templates. */
export function registerEdits(app: Hono<UiEnv>, ui: Ui): void {
  const submissions = createSubmissions<string>();
  registerRename(app, ui, submissions);
  registerLabels(app, ui, submissions);
  registerProtection(app, ui, submissions);
  registerSharing(app, ui, submissions);
  registerSleep(app, ui);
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
            "The tag of the present name is deleted, unless it has been moved. Leave the field blank to remove the name.",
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
    const labels = userLabels(template.labels);
    const lines = labelLines(labels);
    const what = {
      title: `Labels of ${templateName(template)}`,
      effects: ["Only your changes are saved. Labels that others set meanwhile stay."],
      action: `/ui/templates/${id}/labels`,
      verb: "Save labels",
      kind: "primary" as const,
      command: commandLines.label(id, labels),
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
    if ("problem" in wanted) return show(c, wanted.problem, form);
    const shown = parseLabels(form["shown"] ?? "");
    const labels = labelChanges("labels" in shown ? shown.labels : {}, wanted.labels);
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

function registerSharing(app: Hono<UiEnv>, ui: Ui, submissions: Submissions<string>): void {
  const { services } = ui;
  for (const isShared of [true, false]) {
    const verb = isShared ? "share" : "unshare";
    app.get(`/templates/:id/${verb}`, (c) => {
      const template = services.templates.get(c.req.param("id"));
      const name = templateName(template);
      return showConfirmation(ui, c, "templates", {
        title: isShared ? `Share ${name} with all projects?` : `Stop sharing ${name}?`,
        effects: isShared
          ? ["Every project may run it and build on it, and so read its files and variables."]
          : ["Other projects no longer see it. Their running sandboxes continue."],
        action: `/ui/templates/${template.template_id}/${verb}`,
        verb: isShared ? "Share" : "Stop sharing",
        kind: isShared ? "primary" : "danger",
        command: commandLines.of("tpl", verb, template.template_id),
        back: pathOfTemplate(template),
      });
    });
    app.post(`/templates/:id/${verb}`, (c) =>
      act(c, submissions, async (_form, context) => {
        const template = await services.templates.share(c.req.param("id"), isShared, context);
        return withNotice(pathOfTemplate(template), `template-${verb}d`);
      }),
    );
  }
}

function registerSleep(app: Hono<UiEnv>, ui: Ui): void {
  const { templates } = ui.services;
  registerForm(app, ui, {
    path: "/templates/:id/sleep",
    section: "templates",
    schema: z.object({ sleep_after_s: defaultSleepAfterS }),
    describe(c) {
      const template = templates.get(c.req.param("id") ?? "");
      const { template_id: id, sleep_after_s: seconds } = template;
      return {
        title: `When do sandboxes of ${templateName(template)} sleep?`,
        lead: "A sleeping sandbox has no process and takes no memory. Any use wakes it.",
        back: { href: pathOfTemplate(template), text: templateName(template) },
        verb: "Save",
        command: `tpl sleep-after ${id}`,
        inputs: [
          {
            name: "sleep_after_s",
            label: "Sleep after",
            hint: "Time without use, such as 5m; 0: never; blank: as their projects say",
            format: FORMATS.seconds,
            blank: null,
            flag: "",
          },
        ],
        initial: { sleep_after_s: seconds === undefined ? "" : durationText(seconds) },
      };
    },
    async submit({ sleep_after_s: seconds }, context, c) {
      const template = await templates.setSleep(c.req.param("id") ?? "", seconds, context);
      return withNotice(pathOfTemplate(template), "sleep-saved");
    },
  });
}
