/** Tags of a template, and the history of a tag. */
import { actionLink } from "../actions/action.ts";
import type { Visitor } from "../frame/visitor.ts";
import { TAG_ACTIONS } from "../actions/tags.ts";
import { count } from "../frame/format.ts";
import { findTemplate } from "../models/lookups.ts";
import { LIMITS, describeStatus } from "../../domain/index.ts";
import type { TagRecord, TemplateInfo } from "../../domain/index.ts";
import { html, nothing, type Html } from "../frame/html.ts";
import { status } from "../frame/status.ts";
import { findRollbackTarget, tagPath } from "../models/tags.ts";
import { statusMark, timeAgo } from "../frame/bits.ts";
import { PAGE_ROWS } from "../models/paging.ts";
import { andMore } from "./lists.ts";
import { table } from "./tables.ts";
import { templateName } from "../models/templates.ts";
import { type SortColumns, type Sorting, byText, byTime } from "../models/sorting.ts";

const templateLink = (id: string, visitor: Visitor): Html => {
  const template = findTemplate(visitor.services, id);
  if (template === undefined)
    return html`<code class="dim">${id}</code> <span class="sub">gone</span>`;
  const path = `/ui/templates/${id}`;
  const name = templateName(template);
  return name === id
    ? html`<a href="${path}"><code>${id}</code></a>`
    : html`<a href="${path}">${name}</a> <span class="sub id">${id}</span>`;
};

export const actorLink = (actor: string): Html =>
  actor.startsWith("job:")
    ? html`<a href="/ui/jobs/${actor.slice(4)}"><code>job:${actor.slice(4, 12)}</code></a>`
    : html`<code>${actor}</code>`;

const rollbackLink = (tag: TagRecord, visitor: Visitor): Html =>
  actionLink(TAG_ACTIONS.rollback, tag, visitor, { look: "small" });

/** Tags that point to a template, or would after a rollback. Id: `tags-TEMPLATE`. */
export function templateTags(template: TemplateInfo, visitor: Visitor): Html {
  const id = template.template_id;
  const { items: tags } = visitor.services.tags.list({ template_id: id, limit: LIMITS.pageMax });
  const here = tags.filter((tag) => tag.template_id === id);
  const back = tags.filter((tag) => findRollbackTarget(tag, visitor.services) === id);
  return html`<div id="tags-${id}" class="answer">
    <p class="lead">
      ${here.length === 0 ? "No tag points to it, so sandboxes refer to it by its id." : `${count(here.length, "tag points", "tags point")} to it.`}
    </p>
    ${
      here.length + back.length === 0
        ? nothing
        : table(
            "Tags",
            ["Tag", "Points to", "Since", "By", "Action"],
            [...here, ...back].slice(0, PAGE_ROWS).map(
              (tag) =>
                html`<tr id="tag-${tag.name}">
                  <th scope="row"><a href="${tagPath(tag.name)}">${tag.name}</a></th>
                  <td>
                    ${tag.template_id === id ? "this one" : templateLink(tag.template_id, visitor)}
                    ${
                      tag.template_id === id
                        ? nothing
                        : html`<div class="sub">would return here on a rollback</div>`
                    }
                  </td>
                  <td class="num">
                    ${timeAgo(tag.history.at(-1)?.at ?? tag.updated_at, visitor.now)}
                  </td>
                  <td>${actorLink(tag.history.at(-1)?.actor ?? "")}</td>
                  <td>${rollbackLink(tag, visitor)}</td>
                </tr>`,
            ),
          )
    }
    ${andMore(here.length + back.length, PAGE_ROWS, `/ui/tags?text=${id}`)}
    <p>
      ${actionLink(TAG_ACTIONS.promote, template, visitor, { look: "small", query: { template: id } })}
    </p>
  </div>`;
}

export const TAG_COLUMNS: SortColumns<TagRecord> = {
  Tag: byText((tag) => tag.name),
  Moved: byTime((tag) => tag.updated_at),
};

export const tagTable = (tags: readonly TagRecord[], visitor: Visitor, sorting: Sorting): Html =>
  table(
    "Tags",
    ["Tag", "Points to", "Status", "Rolls back to", "Moved"],
    tags.map((tag) => {
      const before = findRollbackTarget(tag, visitor.services);
      const template = findTemplate(visitor.services, tag.template_id);
      return html`<tr id="tag-${tag.name}">
        <th scope="row"><a class="row" href="${tagPath(tag.name)}">${tag.name}</a></th>
        <td>${templateLink(tag.template_id, visitor)}</td>
        <td>${template === undefined ? nothing : statusMark(status(describeStatus(template)))}</td>
        <td>
          ${before === undefined ? html`<span class="dim">–</span>` : templateLink(before, visitor)}
          <div>${rollbackLink(tag, visitor)}</div>
        </td>
        <td class="num actor">
          ${timeAgo(tag.updated_at, visitor.now)}
          <div>${actorLink(tag.history.at(-1)?.actor ?? "")}</div>
        </td>
      </tr>`;
    }),
    { sorting },
  );

/** Previous templates of the tag, newest first. */
export const tagHistory = (tag: TagRecord, visitor: Visitor): Html =>
  table(
    "History",
    ["Pointed at", "How", "By", "When"],
    tag.history.toReversed().map(
      (step, index) =>
        html`<tr>
          <th scope="row">
            ${templateLink(step.template_id, visitor)}
            ${index === 0 ? html`<span class="st ok">now</span>` : nothing}
          </th>
          <td>${step.rollback === true ? "Rolled back" : "Promoted"}</td>
          <td>${actorLink(step.actor)}</td>
          <td class="num">${timeAgo(step.at, visitor.now)}</td>
        </tr>`,
    ),
  );
