/** The actions on a template. Snapshots are stored as templates, so the edits also serve them. */
import {
  type SandboxInfo,
  type TemplateInfo,
  durationText,
  isInService,
  maySee,
} from "../../domain/index.ts";
import { count, shortList } from "../frame/format.ts";
import { html } from "../frame/html.ts";
import type { Visitor } from "../frame/visitor.ts";
import { FORMATS } from "../models/inputs.ts";
import { type Labels, labelChanges, labelLines, userLabels } from "../models/labels.ts";
import { sandboxName } from "../models/sandboxes.ts";
import { describeFreedSpace } from "../models/template-disk.ts";
import { templateName, templatePath } from "../models/templates.ts";
import { type Action, type SubjectKind, actionLink, findRefusal } from "./action.ts";
import { findRunObstacle } from "./run.ts";

export const TEMPLATE: SubjectKind<TemplateInfo> = {
  section: "templates",
  find: ({ services }, key) => services.templates.get(key),
  key: (template) => template.template_id,
  name: templateName,
  page: templatePath,
  mayChange: (template, { caller }) => maySee(caller, template),
};

const findEditObstacle = ({ template_id }: TemplateInfo, { services }: Visitor) =>
  findRefusal(() => services.templates.assertEditable(template_id));

const run: Action<TemplateInfo, SandboxInfo> = {
  on: { ...TEMPLATE, mayChange: () => true },
  path: "/templates/:id/run",
  route: "POST /v1/sandboxes",
  label: "Run sandbox",
  tone: "primary",
  findObstacle: (template, visitor) =>
    isInService(template)
      ? findRunObstacle(template.template_id, visitor)
      : `${templateName(template)} is ${template.status}`,
  describe: (template) => ({
    title: `Run a sandbox from ${templateName(template)}?`,
    effects: [
      "The sandbox starts on this node, or on another if this node is full or drained.",
      "It has no timeout: it runs until you pause or delete it, or until a project's limit on its lifetime deletes it.",
    ],
    details: html`<p>
      <a href="/ui/run?template=${template.template_id}">Choose a name, a size and other options</a>
    </p>`,
  }),
  toRequest: (_fields, { template_id }) => ({ body: { template_id } }),
  done: ({ sandbox_id }) => ({
    notice: "The sandbox was started.",
    path: `/ui/sandboxes/${sandbox_id}`,
  }),
};

const rename: Action<TemplateInfo> = {
  on: TEMPLATE,
  path: "/templates/:id/rename",
  route: "PUT /v1/templates/{id}/alias",
  label: "Rename",
  findObstacle: findEditObstacle,
  describe: (template) => ({
    title: `Rename ${templateName(template)}`,
    effects: [
      "The name can be used instead of the id.",
      ...(template.kind === "template"
        ? ["It is also a tag. The tag of the present name is deleted, unless it has been moved."]
        : []),
    ],
    verb: "Save name",
    inputs: [{ name: "alias", label: "Name", hint: "Blank removes the name", blank: "" }],
    initial: { alias: template.display_name },
  }),
  done: () => "The name was saved.",
};

const labels: Action<TemplateInfo> = {
  on: TEMPLATE,
  path: "/templates/:id/labels",
  route: "PUT /v1/templates/{id}/labels",
  label: "Edit labels",
  findObstacle: findEditObstacle,
  describe(template) {
    const lines = labelLines(userLabels(template.labels));
    const pairs = { format: FORMATS.pairs, blank: {} };
    return {
      title: `Labels of ${templateName(template)}`,
      effects: ["Only your changes are saved. Labels that others set meanwhile stay."],
      verb: "Save labels",
      inputs: [
        {
          name: "labels",
          label: "Labels",
          hint: "key=value, one per line",
          kind: "lines",
          ...pairs,
        },
        { name: "shown", label: "", hint: "", kind: "hidden", ...pairs },
      ],
      initial: { labels: lines, shown: lines },
    };
  },
  toRequest: ({ shown, labels }) => ({
    body: { labels: labelChanges(shown as Labels, labels as Labels) },
  }),
  done: () => "The labels were saved.",
};

const setProtection = (isOn: boolean, label: string, effects: string[]): Action<TemplateInfo> => ({
  on: TEMPLATE,
  path: `/templates/:id/${label.toLowerCase()}`,
  route: "PUT /v1/templates/{id}/protection",
  label,
  findObstacle: findEditObstacle,
  describe: (template) => ({
    title: `${label} ${templateName(template)}?`,
    effects,
    tone: isOn ? "primary" : "danger",
  }),
  toRequest: (_fields, { kind }) => ({
    route: `PUT /v1/${kind}s/{id}/protection`,
    body: { protected: isOn },
  }),
  done: () => (isOn ? "The protection was turned on." : "The protection was ended."),
});

const protect = setProtection(true, "Protect", [
  "It cannot be deleted, not even by force or by retention.",
  "Anybody who may make changes can end the protection.",
]);
const unprotect = setProtection(false, "Unprotect", ["People and retention can delete it again."]);

const share: Action<TemplateInfo> = {
  on: TEMPLATE,
  path: "/templates/:id/share",
  route: "PUT /v1/templates/{id}/sharing",
  label: "Share",
  findObstacle: findEditObstacle,
  describe: (template) => ({
    title: `Share ${templateName(template)} with all projects?`,
    effects: ["Every project may run it and build on it, and so read its files and variables."],
  }),
  toRequest: () => ({ body: { shared: true } }),
  done: () => "The template was shared.",
};

const unshare: Action<TemplateInfo> = {
  ...share,
  path: "/templates/:id/unshare",
  label: "Stop sharing",
  describe: (template) => ({
    title: `Stop sharing ${templateName(template)}?`,
    effects: ["Other projects no longer see it. Their running sandboxes continue."],
    tone: "danger",
  }),
  toRequest: () => ({ body: { shared: false } }),
  done: () => "The sharing was ended.",
};

const sleep: Action<TemplateInfo> = {
  on: TEMPLATE,
  path: "/templates/:id/sleep",
  route: "PUT /v1/templates/{id}/sleep",
  label: "Change",
  findObstacle: findEditObstacle,
  describe: ({ sleep_after_s: seconds, ...template }) => ({
    title: `When do sandboxes of ${templateName(template)} sleep?`,
    effects: ["A sleeping sandbox has no process and takes no memory. Any use wakes it."],
    verb: "Save",
    inputs: [
      {
        name: "sleep_after_s",
        label: "Sleep after",
        hint: "Time without use, such as 5m; 0: never; blank: as their projects say",
        format: FORMATS.seconds,
        blank: null,
      },
    ],
    initial: { sleep_after_s: seconds === undefined ? "" : durationText(seconds) },
  }),
  done: () => "The time was saved.",
};

const remove: Action<TemplateInfo> = {
  on: TEMPLATE,
  path: "/templates/:id/delete",
  route: "DELETE /v1/templates/{id}",
  label: "Delete",
  tone: "danger",
  selection: {
    effect:
      "They are deleted on all nodes. This cannot be undone. A template stays if it has a sandbox, or a tag besides its name.",
  },
  findObstacle: ({ template_id }, { services }) =>
    findRefusal(() => services.templates.assertDeletable(template_id)),
  async describe(template, visitor) {
    const { services } = visitor;
    const { template_id: id } = template;
    const { items: users } = await services.sandboxes.list({ cluster: true, template: id });
    const tags = services.templates.listLostTags(id, visitor);
    const inUse = `In use by ${count(users.length, "sandbox", "sandboxes")}: ${shortList(users.map(sandboxName))}`;
    return {
      title: `Delete ${templateName(template)}?`,
      effects: [
        "The template is deleted on all nodes. This cannot be undone.",
        ...(tags.length === 0
          ? []
          : [`Also deleted: ${count(tags.length, "tag")} (${tags.join(", ")}).`]),
        ...(await describeFreedSpace(services, id)),
      ],
      verb: "Delete template",
      // A tag that is given after the form was shown is not ticked, and so prevents the deletion.
      inputs:
        tags.length === 0
          ? []
          : [
              {
                name: "tags",
                label: "Tags to give up",
                hint: "To keep a tag, first move it to another template",
                kind: "choices",
                options: tags.map((tag) => [tag, tag]),
              },
            ],
      initial: { tags: tags.join("\n") },
      obstacle:
        users.length === 0
          ? undefined
          : `${inUse}. Delete them first, also those that are paused or stopped`,
      wayOut: template.protected
        ? actionLink(unprotect, template, visitor)
        : html`${users.length > 0 && html`<a class="btn" href="/ui/sandboxes?template=${id}">Show them</a>`}`,
    };
  },
  done: () => ({ notice: "The template was deleted.", path: "/ui/templates" }),
};

export const TEMPLATE_ACTIONS = {
  run,
  rename,
  labels,
  protect,
  unprotect,
  share,
  unshare,
  sleep,
  remove,
};
