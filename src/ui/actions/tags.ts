/** The actions on tags. */
import {
  type TagRecord,
  type TemplateInfo,
  assertTaggable,
  ownReference,
  requireRollbackTarget,
} from "../../domain/index.ts";
import { html, type Html } from "../frame/html.ts";
import type { Visitor } from "../frame/visitor.ts";
import type { Input, InputValues } from "../models/inputs.ts";
import { findTag, findTemplate } from "../models/lookups.ts";
import { findRollbackTarget, pointsAt, tagPath } from "../models/tags.ts";
import { templatePath } from "../models/templates.ts";
import { type Action, type SubjectKind, actionLink, findRefusal, noSubject } from "./action.ts";

/** Number of names that the form suggests. */
const MAX_SUGGESTED = 200;

/** A project also sees the tags of shared templates, but changes only its own tags. */
export const findOwnTag = ({ services, caller }: Visitor, name: string): TagRecord | undefined =>
  findTag(services, ownReference(caller.project, name));

const TAG: SubjectKind<TagRecord> = {
  section: "templates",
  find: ({ services }, key) => services.tags.get(key),
  key: (tag) => tag.name,
  name: (tag) => `the tag ${tag.name}`,
  page: (tag) => tagPath(tag.name),
  mayChange: (tag, visitor) => findOwnTag(visitor, tag.name) !== undefined,
};

const TARGET: Input = {
  name: "template_id",
  label: "Template",
  hint: "Its id or its name",
  required: true,
};
const EXPECTED: Input = { name: "expected_template_id", label: "", hint: "", kind: "hidden" };
const IF_UNCHANGED = "The tag is only moved if it has not changed meanwhile.";

function moveEffects(visitor: Visitor, name: string, target: string): string[] {
  const { services } = visitor;
  const tag = findOwnTag(visitor, name);
  const id = findTemplate(services, target)?.template_id;
  const next = id === undefined ? [] : [`It will point to ${pointsAt(id, services)}.`];
  if (name === "") return ["An existing tag is moved, and a new tag is created.", ...next];
  if (tag === undefined) return [`Tag ${name} does not exist yet, and is created.`, ...next];
  return [
    `Tag ${name} points to ${pointsAt(tag.template_id, services)}.`,
    ...next,
    "Running sandboxes are not affected. A rollback undoes this.",
  ];
}

/** A form that expects an earlier template is refused until the visitor opens it again. */
function expecting(action: Action<TagRecord>, tag: TagRecord, visitor: Visitor, sent: InputValues) {
  const { expected_template_id: expected = tag.template_id } = sent;
  const link = (): Html => actionLink(action, tag, visitor, { text: "Start again", look: "small" });
  return {
    initial: { expected_template_id: tag.template_id },
    details: html`${expected !== tag.template_id && html`<p>The tag has moved. ${link()}</p>`}`,
  };
}

const toTagPage = (notice: string) => (tag: TagRecord) => ({ notice, path: tagPath(tag.name) });

const promote: Action<TemplateInfo | undefined, TagRecord> = {
  on: {
    ...noSubject("templates"),
    find: ({ services }, _key, { template }) =>
      template ? services.templates.get(template) : undefined,
    page: (template) => (template ? templatePath(template) : "/ui/tags"),
  },
  path: "/promote",
  route: "PUT /v1/tags/{name}",
  label: "Promote",
  findObstacle: (template) => template && findRefusal(() => assertTaggable(template)),
  describe(template, visitor, { name = "", template_id = template?.template_id ?? "" }) {
    const { items } = visitor.services.tags.list({ limit: MAX_SUGGESTED });
    const tagInput: Input = {
      name: "name",
      label: "Tag",
      hint: "Such as prod or web:v1.0",
      required: true,
      options: items.map((tag) => [tag.name, tag.name]),
    };
    return {
      title: "Point a tag at a template",
      effects: moveEffects(visitor, name.trim(), template_id),
      inputs: [tagInput, TARGET],
      initial: { template_id },
    };
  },
  toRequest: ({ name, ...body }) => ({ params: { name: name as string }, body }),
  done: toTagPage("The tag was pointed at the template."),
};

const move: Action<TagRecord, TagRecord> = {
  on: TAG,
  path: "/tags/:id/move",
  route: promote.route,
  label: "Move",
  tone: "primary",
  describe: (tag, visitor, values) => ({
    title: `Move tag ${tag.name}`,
    effects: [...moveEffects(visitor, tag.name, values["template_id"] ?? ""), IF_UNCHANGED],
    inputs: [TARGET, EXPECTED],
    ...expecting(move, tag, visitor, values),
  }),
  done: toTagPage("The tag was moved."),
};

const rollback: Action<TagRecord, TagRecord> = {
  on: TAG,
  path: "/tags/:id/rollback",
  route: "POST /v1/tags/{name}/rollback",
  label: "Roll back",
  findObstacle: (tag, { services }) =>
    findRefusal(() => {
      const target = requireRollbackTarget(tag, (id) => findTemplate(services, id));
      assertTaggable(services.templates.get(target));
    }),
  describe(tag, visitor, values) {
    const before = findRollbackTarget(tag, visitor.services);
    return {
      title: `Roll ${tag.name} back?`,
      effects:
        before === undefined
          ? []
          : [
              `Tag ${tag.name} points to ${pointsAt(tag.template_id, visitor.services)}.`,
              `It will point to ${pointsAt(before, visitor.services)} again.`,
              "Another rollback goes further back. To undo this rollback, move the tag.",
              IF_UNCHANGED,
            ],
      tone: "danger",
      inputs: [EXPECTED],
      ...expecting(rollback, tag, visitor, values),
    };
  },
  done: toTagPage("The tag was rolled back."),
};

const remove: Action<TagRecord> = {
  on: TAG,
  path: "/tags/:id/delete",
  route: "DELETE /v1/tags/{name}",
  label: "Delete",
  tone: "danger",
  describe({ name, template_id }, { services }) {
    const { display_name, project = "" } = findTemplate(services, template_id) ?? {};
    const isName = [display_name, `${project}/${display_name ?? ""}`].includes(name);
    return {
      title: `Delete tag ${name}?`,
      effects: [
        `The name ${name} and its history are deleted. This cannot be undone.`,
        "Its templates stay.",
        ...(isName ? ["This is also the name of its template, which then only has its id."] : []),
      ],
      verb: "Delete tag",
    };
  },
  done: () => ({ notice: "The tag was deleted.", path: "/ui/tags" }),
};

export const TAG_ACTIONS = { promote, move, rollback, remove };
