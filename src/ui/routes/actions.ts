/** Forms that change something. Each has a confirmation page, a POST request, and a redirect. */
import type { Hono } from "hono";
import { AppError, isAppError, isActiveJob, qualifiedName } from "../../domain/index.ts";
import type { CallContext } from "../../domain/index.ts";
import { commandLines } from "../models/command-lines.ts";
import type { PageView } from "../frame/layout.ts";
import {
  FIELDS,
  parseForm,
  problemsByField,
  type FormProblems,
  type FormValues,
} from "../frame/form.ts";
import { shortList } from "../models/redo.ts";
import { confirmPage, type Confirmation } from "../pages/confirm.ts";
import { describeFreedSpace } from "../models/template-disk.ts";
import { newTemplatePage } from "../pages/new-template.ts";
import { findListQuery, withListQuery } from "./addresses.ts";
import type { Ui, UiContext, UiEnv } from "./context.ts";
import { assertToken } from "./form-requests.ts";
import { keepSettings, readSettings } from "../frame/session.ts";
import { createSubmissions, type Submissions } from "./submissions.ts";
import { count } from "../frame/format.ts";
import { html } from "../frame/html.ts";
import { deletePlan, guardText, phaseWord, templateName } from "../models/templates.ts";
import type { NoticeCode } from "../models/notices.ts";
import { sandboxName } from "../models/sandboxes.ts";

export type FormBody = Readonly<Record<string, string>>;

/**
 * Returns the form's text fields. @throws AppError forbidden if its token does not belong to this
 * session
 */
export async function readForm(c: UiContext): Promise<FormBody> {
  const body = await c.req.parseBody().catch(() => {
    throw new AppError("invalid_request", "the form is malformed or cut off");
  });
  const form = Object.fromEntries(
    Object.entries(body).filter((entry): entry is [string, string] => typeof entry[1] === "string"),
  );
  assertToken(c, form["csrf_token"] ?? c.req.header("x-csrf-token"));
  return form;
}

export function callContext(c: UiContext): CallContext {
  const { name, caller } = c.get("access");
  return {
    requestId: c.get("requestId"),
    actor: name ? `token:${name}` : `page:${c.get("session").id.slice(0, 8)}`,
    ...(caller === undefined ? {} : { caller }),
  };
}

export const withNotice = (path: string, code: NoticeCode): string => `${path}?notice=${code}`;

/** Performs a form's action once, then redirects to its result. */
export async function act(
  c: UiContext,
  submissions: Submissions<string>,
  run: (form: FormBody, context: CallContext) => Promise<string>,
): Promise<Response> {
  const form = await readForm(c);
  const sent = form["idempotency_key"] ?? "";
  const key = sent === "" ? "" : `${c.get("session").id} ${c.req.path} ${sent}`;
  const address = await submissions.once(key, () => run(form, callContext(c)));
  const [, list] = /^([^?]*)\?notice=/.exec(address) ?? [];
  return c.redirect(withListQuery(address, list === undefined ? "" : findListQuery(c, list)), 303);
}

/**
 * Like `act`, but shows errors that the visitor can correct in the form itself, with the submitted
 * values.
 * @param again shows the form's errors; returns undefined for errors that have their own page
 */
export async function actOrAgain(
  c: UiContext,
  submissions: Submissions<string>,
  run: (form: FormBody, context: CallContext) => Promise<string>,
  again: (error: AppError, form: FormBody) => Promise<Response> | undefined,
): Promise<Response> {
  try {
    return await act(c, submissions, run);
  } catch (error) {
    if (!isAppError(error) || error.row.status >= 500 || error.code === "forbidden") throw error;
    const response = again(error, await readForm(c));
    if (response === undefined) throw error;
    // Set for the audit row, because the request was refused although the response is a page.
    c.set("failure", error);
    return response;
  }
}

/** Shows the confirmation page, with status 409 or 422 after a refused request. */
export const showConfirmation = (
  ui: Ui,
  c: UiContext,
  section: PageView["section"],
  what: Confirmation,
  code: 200 | 409 | 422 = 200,
) =>
  ui.show(
    c,
    {
      title: code === 200 ? what.title : `Not done: ${what.title}`,
      tone: code === 200 ? "warn" : "bad",
      section,
      isStatic: true,
      body: confirmPage(ui.pageContext(c), what),
    },
    code,
  );

/** Registers the forms and their confirmation pages. */
export function registerActions(app: Hono<UiEnv>, ui: Ui): void {
  const submissions = createSubmissions<string>();
  registerCreate(app, ui, submissions);
  registerTemplateActions(app, ui, submissions);
  registerJobActions(app, ui, submissions);
  app.post("/settings", async (c) => {
    const form = await readForm(c);
    keepSettings(c, ui.services.nodeId, readSettings(form));
    return c.redirect(withNotice("/ui/help", "settings-saved"), 303);
  });
}

function registerCreate(app: Hono<UiEnv>, ui: Ui, submissions: Submissions<string>): void {
  const show = (c: UiContext, values: FormValues, problems: FormProblems) =>
    ui.show(
      c,
      {
        title: Object.keys(problems).length === 0 ? "New template" : "Not accepted: new template",
        tone: Object.keys(problems).length === 0 ? "idle" : "bad",
        section: "templates",
        path: "/ui/templates/new",
        body: newTemplatePage(ui.pageContext(c), values, problems),
      },
      Object.keys(problems).length === 0 ? 200 : 422,
    );
  app.get("/templates/new", (c) => show(c, { writable_layer_size: "1Gi" }, {}));
  app.post("/templates", async (c) => {
    const form = await readForm(c);
    const values: FormValues = Object.fromEntries(FIELDS.map((name) => [name, form[name] ?? ""]));
    const parsed = parseForm(values);
    if ("problems" in parsed) return show(c, values, parsed.problems);
    try {
      return await act(c, submissions, async (_form, context) => {
        const job = await ui.services.templates.createFromImage(parsed.request, context);
        return withNotice(`/ui/jobs/${job.job_id}`, "template-submitted");
      });
    } catch (error) {
      if (!isAppError(error) || error.row.status >= 500) throw error;
      const problems = problemsByField(error.meta.errors ?? []);
      if (Object.keys(problems).length > 0) return show(c, values, problems);
      const field = error.code === "invalid_image_reference" ? "source_image_ref" : "form";
      return show(c, values, { [field]: error.message });
    }
  });
}

/** Explains that protection prevents a deletion, with a link that ends it. */
export const protectionBlock = (id: string, guard: string) => ({
  blocked: guard,
  wayOut: html`<a class="btn" href="/ui/templates/${id}/unprotect">Unprotect</a>`,
});

function registerTemplateActions(app: Hono<UiEnv>, ui: Ui, submissions: Submissions<string>): void {
  const { services } = ui;
  app.get("/templates/:id/delete", async (c) => {
    const template = services.templates.get(c.req.param("id"));
    const page = await services.sandboxes.list({ cluster: true, template: template.template_id });
    const tags = services.templates.listLostTags(template.template_id, callContext(c));
    const plan = deletePlan(template, page.items, tags);
    const users = shortList(plan.users.map(sandboxName));
    const guard = guardText(template);
    return showConfirmation(ui, c, "templates", {
      title: `Delete ${templateName(template)}?`,
      effects: [...plan.effects, ...(await describeFreedSpace(services, template.template_id))],
      action: `/ui/templates/${template.template_id}/delete`,
      verb: "Delete template",
      kind: "danger",
      command: commandLines.deleteTemplate(template.template_id, tags.length > 0),
      // A tag that is given after this page was shown still prevents the deletion.
      fields: html`<input type="hidden" name="tags" value="${tags.join(" ")}" />`,
      back: `/ui/templates/${template.template_id}`,
      ...(guard === undefined ? {} : protectionBlock(template.template_id, guard)),
      ...(plan.users.length === 0 || guard !== undefined
        ? {}
        : { blocked: `In use by ${count(plan.users.length, "sandbox", "sandboxes")}: ${users}.` }),
    });
  });
  app.post("/templates/:id/delete", (c) =>
    act(c, submissions, async (form, context) => {
      const { template_id, display_name, project } = services.templates.get(c.req.param("id"));
      const ownName = context.caller?.project ? display_name : qualifiedName(project, display_name);
      const names = [ownName, ...(form["tags"] ?? "").split(" ")];
      await services.templates.delete(template_id, { names }, context);
      return withNotice("/ui/templates", "template-deleted");
    }),
  );
  app.get("/templates/:id/run", (c) => {
    const template = services.templates.get(c.req.param("id"));
    const path = `/ui/templates/${template.template_id}`;
    return showConfirmation(ui, c, "templates", {
      title: `Run a sandbox from ${templateName(template)}?`,
      effects: [
        "The sandbox starts on this node, or on another if this one is full or drained.",
        "It has no timeout: it runs until you pause or delete it, or until a project's limit on its lifetime deletes it.",
      ],
      fields: html`<p>
        <a href="/ui/run?template=${template.template_id}"
          >Choose a name, a size and other options</a
        >
      </p>`,
      action: `${path}/run`,
      verb: "Run sandbox",
      kind: "primary",
      command: commandLines.runSandbox(template.template_id),
      back: path,
    });
  });
  app.post("/templates/:id/run", (c) =>
    act(c, submissions, async (_form, context) => {
      const box = await services.sandboxes.run({ template_id: c.req.param("id") }, context);
      return withNotice(`/ui/sandboxes/${box.sandbox_id}`, "sandbox-started");
    }),
  );
}

function registerJobActions(app: Hono<UiEnv>, ui: Ui, submissions: Submissions<string>): void {
  app.get("/jobs/:id/cancel", (c) => {
    const job = ui.services.jobs.get(c.req.param("id"));
    const phase = phaseWord(job.phase).toLowerCase();
    return showConfirmation(ui, c, "jobs", {
      title: `Cancel job ${job.job_id.slice(0, 8)}?`,
      effects: [
        `It stops at ${phase}, ${Math.floor(job.progress)} % done, and ends as failed.`,
        "Its partial results are removed. The image can be submitted again.",
      ],
      action: `/ui/jobs/${job.job_id}/cancel`,
      verb: "Cancel job",
      kind: "danger",
      command: commandLines.cancelJob(job.job_id),
      back: `/ui/jobs/${job.job_id}`,
      ...(isActiveJob(job) ? {} : { blocked: "The job has already ended." }),
    });
  });
  app.post("/jobs/:id/cancel", (c) =>
    act(c, submissions, async (_form, context) => {
      const job = await ui.services.jobs.cancel(c.req.param("id"), context);
      return withNotice(`/ui/jobs/${job.job_id}`, "job-cancelled");
    }),
  );
}
