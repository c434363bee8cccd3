/** Pages about tags: the list, a single tag with its history, and the form that moves a tag. */
import type { TagRecord } from "../../domain/index.ts";
import { commandLines } from "../models/command-lines.ts";
import { commandBox, confirmLink, emptyState, sharedNote } from "../frame/bits.ts";
import { tagHistory, tagPath, tagTable } from "../fragments/tag-parts.ts";
import { html, nothing, type Html } from "../frame/html.ts";
import { previousTemplateId, pointsAt, type FindTemplate } from "../models/tags.ts";
import { searchableList } from "../fragments/lists.ts";
import type { ListPage } from "../models/paging.ts";

export const tagsPage = (list: ListPage<TagRecord>, find: FindTemplate, now: number): Html =>
  html`<div class="head">
      <div>
        <p class="crumb"><a href="/ui/templates">Templates</a></p>
        <h1>Tags</h1>
        <p class="lead">
          A tag stands for a template wherever its id does, and moves from build to build.
        </p>
      </div>
      <div class="acts"><a class="btn primary" href="/ui/promote">Promote</a></div>
    </div>
    ${searchableList(list, {
      id: "tags",
      label: "Name or template id",
      empty: emptyState(
        "No tags yet",
        "A template's name is a tag. Promote a template to create other tags.",
        commandBox(commandLines.promote("NAME", "TEMPLATE"), "Make one"),
      ),
      rows: tagTable(list.items, find, now, list.sorting),
    })}`;

/** Id: `tag-NAME`. */
export const tagBody = (tag: TagRecord, find: FindTemplate, now: number): Html => {
  const path = tagPath(tag.name);
  return html`<div id="tag-${tag.name}">
    <div class="head">
      <div>
        <p class="crumb"><a href="/ui/tags">Tags</a></p>
        <h1>${tag.name}</h1>
        <p class="lead">Points to ${pointsAt(tag.template_id, find)}.</p>
      </div>
      <div class="acts">
        <a class="btn primary" href="/ui/promote?tag=${tag.name}">Move</a>
        ${
          previousTemplateId(tag) === undefined
            ? html`<button type="button" class="btn" disabled>Roll back</button>
                <span class="sub">it has no previous template</span>`
            : confirmLink(`${path}/rollback`, "Roll back")
        }
        ${confirmLink(`${path}/delete`, "Delete", "danger")}
      </div>
    </div>
    ${tagHistory(tag, find, now)}
  </div>`;
};

/** @param isOwn false for the tag of a template that is only shared with the visitor's project */
export const tagPage = (tag: TagRecord, find: FindTemplate, now: number, isOwn: boolean): Html =>
  html`${tagBody(tag, find, now)}${isOwn ? nothing : sharedNote("tag")}
    <section class="card">
      <h2>From the command line</h2>
      ${isOwn ? commandBox(commandLines.promote(tag.name, "TEMPLATE", tag.template_id), "Move") : nothing}
      ${previousTemplateId(tag) === undefined ? nothing : commandBox(commandLines.rollbackTag(tag.name, tag.template_id), "Back")}
      ${commandBox(commandLines.runSandbox(tag.name), "Run")}
    </section>`;

export interface PromoteForm {
  readonly tag: string;
  readonly template: string;
}

/** The form only opens the confirmation, whose button moves the tag. */
export const promotePage = (
  { tag, template }: PromoteForm,
  known: readonly string[],
  problem: string,
): Html =>
  html`<div class="head">
      <div>
        <p class="crumb"><a href="/ui/tags">Tags</a></p>
        <h1>Make a tag point at a template</h1>
      </div>
    </div>
    <form class="card form" method="get" action="/ui/promote">
      ${
        problem === ""
          ? nothing
          : html`<p class="problems" role="alert" id="promote-problem">${problem}</p>`
      }
      <div class="field">
        <label for="promote-tag">Tag</label
        ><input
          id="promote-tag"
          name="tag"
          value="${tag}"
          list="known-tags"
          required
          maxlength="256"
          spellcheck="false"
          autocapitalize="off"
          autocomplete="off"
          aria-describedby="h-promote-tag"
        />
        <p class="hint" id="h-promote-tag">
          Lower-case letters, digits and dashes; an existing tag is moved, a new one is created
        </p>
        <datalist id="known-tags">
          ${known.map((name) => html`<option value="${name}"></option>`)}
        </datalist>
      </div>
      <div class="field">
        <label for="promote-template">Template</label
        ><input
          id="promote-template"
          name="template"
          value="${template}"
          required
          maxlength="256"
          spellcheck="false"
          autocapitalize="off"
          autocomplete="off"
          aria-describedby="h-promote-template"
        />
        <p class="hint" id="h-promote-template">Its id or its name</p>
      </div>
      <div class="acts">
        <button type="submit" class="btn primary">Go on</button
        ><a class="btn" href="${template === "" ? "/ui/tags" : `/ui/templates/${template}`}"
          >Back</a
        >
      </div>
    </form>`;
