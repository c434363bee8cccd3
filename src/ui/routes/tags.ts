/** Pages and forms about tags. */
import type { Hono } from "hono";
import { tagNameSchema, ownReference, splitName, toPlainDetail } from "../../domain/index.ts";
import type { TagRecord } from "../../domain/index.ts";
import { actOrAgain, act, showConfirmation, withNotice, type FormBody } from "./actions.ts";
import { pagePath } from "./addresses.ts";
import { commandLines } from "../models/command-lines.ts";
import type { Ui, UiContext, UiEnv } from "./context.ts";
import { tagPath } from "../fragments/tag-parts.ts";
import { html } from "../frame/html.ts";
import { promotePage, tagPage, tagsPage, type PromoteForm } from "../pages/tags.ts";
import { createSubmissions, type Submissions } from "./submissions.ts";
import {
  previousTemplateId,
  movedText,
  promotePlan,
  rollbackTagPlan,
  type FindTemplate,
} from "../models/tags.ts";
import { allTags, findTag, findTemplate } from "../models/lookups.ts";
import { sentence } from "../models/templates.ts";
import { takeListPage } from "../models/paging.ts";
import { TAG_COLUMNS } from "../fragments/tag-parts.ts";

/** Number of names that the form suggests. */
const KNOWN = 200;

export function registerTags(app: Hono<UiEnv>, ui: Ui): void {
  const { services, clock } = ui;
  const submissions = createSubmissions<string>();
  const find: FindTemplate = (id) => findTemplate(services, id);
  app.get("/tags", (c) => {
    const list = takeListPage(
      allTags(services),
      pagePath(c),
      (tag) => [tag.name, tag.template_id],
      { columns: TAG_COLUMNS },
    );
    return ui.show(c, {
      title: "Tags",
      tone: "idle",
      section: "templates",
      path: pagePath(c),
      jsonUrl: "/v1/tags",
      command: commandLines.tags(),
      body: tagsPage(list, find, clock.now()),
    });
  });
  app.get("/tags/:name", (c) => {
    const tag = services.tags.get(c.req.param("name"));
    const jsonUrl = `/v1/tags/${encodeURIComponent(tag.name)}`;
    const project = c.get("access").caller?.project;
    const isOwn = findTag(services, ownReference(project, tag.name)) !== undefined;
    return ui.show(c, {
      title: `Tag ${tag.name}`,
      tone: "idle",
      section: "templates",
      path: tagPath(tag.name),
      jsonUrl,
      command: commandLines.tag(tag.name),
      body: tagPage(tag, find, clock.now(), isOwn),
    });
  });
  registerPromote(app, ui, submissions, find);
  registerRollback(app, ui, submissions, find);
  registerDelete(app, ui, submissions, find);
}

function registerPromote(
  app: Hono<UiEnv>,
  ui: Ui,
  submissions: Submissions<string>,
  find: FindTemplate,
): void {
  const { services, clock } = ui;
  const choose = (c: UiContext, form: PromoteForm, problem: string) =>
    ui.show(
      c,
      {
        title: problem === "" ? "Promote" : "Not done: promote",
        tone: problem === "" ? "idle" : "bad",
        section: "templates",
        path: "/ui/promote",
        body: promotePage(
          form,
          services.tags.list({ limit: KNOWN }).items.map(({ name }) => name),
          problem,
        ),
      },
      problem === "" ? 200 : 422,
    );
  /** Returns the error in the choice; blank if there is none. */
  const describeProblem = ({ tag, template }: PromoteForm): string => {
    const { error } = tagNameSchema.safeParse(splitName(tag).name);
    if (error !== undefined)
      return `A tag's name ${toPlainDetail(error.issues[0]?.message ?? "is refused")}.`;
    return find(template) === undefined ? `There is no template ${template}.` : "";
  };
  app.get("/promote", (c) => {
    const form: PromoteForm = {
      tag: (c.req.query("tag") ?? "").trim().slice(0, 256),
      template: (c.req.query("template") ?? "").trim().slice(0, 256),
    };
    if (form.tag === "" || form.template === "") return choose(c, form, "");
    const problem = describeProblem(form);
    const template = find(form.template);
    if (problem !== "" || template === undefined) return choose(c, form, problem);
    const tag = findTag(services, form.tag);
    const { effects, blocked } = promotePlan(form.tag, tag, template, find);
    const id = template.template_id;
    return showConfirmation(ui, c, "templates", {
      title: `Promote ${form.tag}?`,
      effects,
      action: "/ui/promote",
      verb: tag === undefined ? "Make tag" : "Move tag",
      kind: "primary",
      command: commandLines.promote(form.tag, id, tag?.template_id ?? null),
      back: `/ui/templates/${id}`,
      fields: html`<input type="hidden" name="tag" value="${form.tag}" /><input
          type="hidden"
          name="template"
          value="${id}"
        /><input type="hidden" name="expected" value="${tag?.template_id ?? ""}" />`,
      ...(blocked === undefined ? {} : { blocked }),
    });
  });
  const refused = (c: UiContext, { tag: name = "", template = "" }: FormBody) =>
    showConfirmation(
      ui,
      c,
      "templates",
      {
        title: `Tag ${name} was not moved`,
        effects: [],
        action: "/ui/promote",
        verb: "",
        kind: "primary",
        command: commandLines.tag(name),
        back: "/ui/tags",
        blocked: movedText(name, findTag(services, name), find, clock.now()),
        wayOut: html`<a
          class="btn primary"
          href="/ui/promote?${new URLSearchParams({ tag: name, template }).toString()}"
          >Check again</a
        >`,
      },
      409,
    );
  app.post("/promote", (c) =>
    actOrAgain(
      c,
      submissions,
      async (form, context) => {
        const name = form["tag"] ?? "";
        const expected = form["expected"] ?? "";
        const request = {
          template_id: form["template"] ?? "",
          expected_template_id: expected === "" ? null : expected,
        };
        const tag = await services.tags.promote(name, request, context);
        return withNotice(tagPath(tag.name), "tag-moved");
      },
      (error, form) => {
        if (error.code === "tag_moved") return refused(c, form);
        const { tag = "", template = "" } = form;
        return choose(c, { tag, template }, sentence(error.message));
      },
    ),
  );
}

function registerRollback(
  app: Hono<UiEnv>,
  ui: Ui,
  submissions: Submissions<string>,
  find: FindTemplate,
): void {
  const { services, clock } = ui;
  const show = (c: UiContext, tag: TagRecord, failure?: string) => {
    const { effects, blocked } = rollbackTagPlan(tag, find);
    const why = failure ?? blocked;
    const path = tagPath(tag.name);
    return showConfirmation(
      ui,
      c,
      "templates",
      {
        title: failure === undefined ? `Roll ${tag.name} back?` : `Tag ${tag.name} was not moved`,
        effects: failure === undefined ? effects : [],
        action: `${path}/rollback`,
        verb: "Roll back",
        kind: "danger",
        command: commandLines.rollbackTag(tag.name, tag.template_id),
        back: path,
        fields: html`<input type="hidden" name="expected" value="${tag.template_id}" />`,
        ...(why === undefined ? {} : { blocked: why }),
        ...(failure === undefined || previousTemplateId(tag) === undefined
          ? {}
          : { wayOut: html`<a class="btn primary" href="${path}/rollback">Check again</a>` }),
      },
      failure === undefined ? 200 : 409,
    );
  };
  app.get("/tags/:name/rollback", (c) => show(c, services.tags.get(c.req.param("name"))));
  app.post("/tags/:name/rollback", (c) =>
    actOrAgain(
      c,
      submissions,
      async (form, context) => {
        const expected = form["expected"] ?? "";
        const request = expected === "" ? {} : { expected_template_id: expected };
        const tag = await services.tags.rollback(c.req.param("name"), request, context);
        return withNotice(tagPath(tag.name), "tag-rolled-back");
      },
      (error) => {
        const tag = findTag(services, c.req.param("name"));
        if (tag === undefined) return undefined;
        const moved = error.code === "tag_moved";
        const text = moved ? movedText(tag.name, tag, find, clock.now()) : sentence(error.message);
        return show(c, tag, text);
      },
    ),
  );
}

function registerDelete(
  app: Hono<UiEnv>,
  ui: Ui,
  submissions: Submissions<string>,
  find: FindTemplate,
): void {
  const { services } = ui;
  app.get("/tags/:name/delete", (c) => {
    const tag = services.tags.get(c.req.param("name"));
    const isName = find(tag.template_id)?.display_name === tag.name;
    return showConfirmation(ui, c, "templates", {
      title: `Delete tag ${tag.name}?`,
      effects: [
        `The name ${tag.name} and its history are deleted. This cannot be undone.`,
        "Its templates stay.",
        ...(isName ? ["This is also the name of its template, which then only has its id."] : []),
      ],
      action: `${tagPath(tag.name)}/delete`,
      verb: "Delete tag",
      kind: "danger",
      command: commandLines.deleteTag(tag.name),
      back: tagPath(tag.name),
    });
  });
  app.post("/tags/:name/delete", (c) =>
    act(c, submissions, async (_form, context) => {
      await services.tags.delete(c.req.param("name"), context);
      return withNotice("/ui/tags", "tag-deleted");
    }),
  );
}
