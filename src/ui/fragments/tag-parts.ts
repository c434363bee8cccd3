/** Tags of a template, and the history of a tag. */
import { describeStatus } from "../../domain/index.ts";
import type { TagRecord, TemplateInfo } from "../../domain/index.ts";
import { html, nothing, type Html } from "../frame/html.ts";
import { status } from "../frame/status.ts";
import { previousTemplateId, taggedText, type FindTemplate } from "../models/tags.ts";
import { confirmLink, statusMark, timeAgo } from "../frame/bits.ts";
import { PAGE_ROWS } from "../models/paging.ts";
import { andMore } from "./lists.ts";
import { table } from "./tables.ts";
import { templateName } from "../models/templates.ts";
import { type SortColumns, type Sorting, byText, byTime } from "../models/sorting.ts";

export const tagPath = (name: string): string => `/ui/tags/${encodeURIComponent(name)}`;

const templateLink = (id: string, find: FindTemplate): Html => {
  const template = find(id);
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

const rollbackLink = (tag: TagRecord): Html =>
  previousTemplateId(tag) === undefined
    ? nothing
    : confirmLink(`${tagPath(tag.name)}/rollback`, "Roll back", "small");

/** Tags that point to a template, or would after a rollback. Id: `tags-TEMPLATE`. */
export function templateTags(
  template: TemplateInfo,
  tags: readonly TagRecord[],
  find: FindTemplate,
  now: number,
): Html {
  const id = template.template_id;
  const here = tags.filter((tag) => tag.template_id === id);
  const back = tags.filter((tag) => tag.template_id !== id && previousTemplateId(tag) === id);
  return html`<div id="tags-${id}" class="answer">
    <p class="lead">${taggedText(here.length)}</p>
    ${
      here.length + back.length === 0
        ? nothing
        : table(
            "Tags",
            ["Tag", "Points to", "Since", "By", "Action"],
            [...here, ...back].slice(0, PAGE_ROWS).map(
              (tag) =>
                html`<tr>
                  <th scope="row"><a href="${tagPath(tag.name)}">${tag.name}</a></th>
                  <td>
                    ${tag.template_id === id ? "this one" : templateLink(tag.template_id, find)}
                    ${
                      tag.template_id === id
                        ? nothing
                        : html`<div class="sub">would return here on a rollback</div>`
                    }
                  </td>
                  <td class="num">${timeAgo(tag.history.at(-1)?.at ?? tag.updated_at, now)}</td>
                  <td>${actorLink(tag.history.at(-1)?.actor ?? "")}</td>
                  <td>${rollbackLink(tag)}</td>
                </tr>`,
            ),
          )
    }
    ${andMore(here.length + back.length, PAGE_ROWS, `/ui/tags?text=${id}`)}
    <p>
      <a class="btn small" href="/ui/promote?template=${id}">Promote</a>
      <span class="sub">make a tag point at it</span>
    </p>
  </div>`;
}

export const TAG_COLUMNS: SortColumns<TagRecord> = {
  Tag: byText((tag) => tag.name),
  Moved: byTime((tag) => tag.updated_at),
};

export const tagTable = (
  tags: readonly TagRecord[],
  find: FindTemplate,
  now: number,
  sorting: Sorting,
): Html =>
  table(
    "Tags",
    ["Tag", "Points to", "Status", "Before that", "Moved"],
    tags.map((tag) => {
      const before = previousTemplateId(tag);
      const template = find(tag.template_id);
      return html`<tr>
        <th scope="row"><a class="row" href="${tagPath(tag.name)}">${tag.name}</a></th>
        <td>${templateLink(tag.template_id, find)}</td>
        <td>${template === undefined ? nothing : statusMark(status(describeStatus(template)))}</td>
        <td>
          ${before === undefined ? html`<span class="dim">–</span>` : templateLink(before, find)}
          <div>${rollbackLink(tag)}</div>
        </td>
        <td class="num actor">
          ${timeAgo(tag.updated_at, now)}
          <div>${actorLink(tag.history.at(-1)?.actor ?? "")}</div>
        </td>
      </tr>`;
    }),
    { sorting },
  );

/** Previous templates of the tag, newest first. */
export const tagHistory = (tag: TagRecord, find: FindTemplate, now: number): Html =>
  table(
    "History",
    ["Pointed at", "How", "By", "When"],
    tag.history.toReversed().map(
      (step, index) =>
        html`<tr>
          <th scope="row">
            ${templateLink(step.template_id, find)}
            ${index === 0 ? html`<span class="st ok">now</span>` : nothing}
          </th>
          <td>${step.rollback === true ? "Rolled back" : "Promoted"}</td>
          <td>${actorLink(step.actor)}</td>
          <td class="num">${timeAgo(step.at, now)}</td>
        </tr>`,
    ),
  );
