/** The list of tags, and one tag with its history. */
import type { TagRecord } from "../../domain/index.ts";
import { actionLink } from "../actions/action.ts";
import type { Visitor } from "../frame/visitor.ts";
import { TAG_ACTIONS, findOwnTag } from "../actions/tags.ts";
import { searchableList } from "../fragments/lists.ts";
import { tagHistory, tagTable } from "../fragments/tag-parts.ts";
import { commandBox, emptyState, pageHead, sharedNote } from "../frame/bits.ts";
import { html, join, nothing, type Html } from "../frame/html.ts";
import { commandLines } from "../models/command-lines.ts";
import type { ListPage } from "../models/paging.ts";
import { pointsAt } from "../models/tags.ts";

const { promote, move, rollback, remove } = TAG_ACTIONS;

export const tagsPage = (list: ListPage<TagRecord>, visitor: Visitor): Html =>
  join([
    pageHead({
      title: "Tags",
      lead: "A tag stands for a template wherever its id does, and moves from build to build.",
      crumb: { href: "/ui/templates", text: "Templates" },
      actions: actionLink(promote, undefined, visitor, { look: "primary" }),
    }),
    searchableList(list, {
      id: "tags",
      label: "Name or template id",
      empty: emptyState(
        "No tags yet",
        "A template's name is a tag. Promote a template to create other tags.",
        commandBox(commandLines.of("tag", "promote", "NAME", "TEMPLATE"), "Make one"),
      ),
      rows: tagTable(list.items, visitor, list.sorting),
    }),
  ]);

export const tagPage = (tag: TagRecord, visitor: Visitor): Html =>
  join([
    pageHead({
      title: tag.name,
      lead: `Points to ${pointsAt(tag.template_id, visitor.services)}.`,
      crumb: { href: "/ui/tags", text: "Tags" },
      actions: join([move, rollback, remove].map((action) => actionLink(action, tag, visitor))),
    }),
    findOwnTag(visitor, tag.name) ? nothing : sharedNote("tag"),
    tagHistory(tag, visitor),
    html`<section>${commandBox(commandLines.runSandbox(tag.name), "Run")}</section>`,
  ]);
