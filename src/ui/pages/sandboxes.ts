/** The list of the cluster's sandboxes. */
import { SANDBOX_STATUSES, type SandboxPage } from "../../domain/index.ts";
import { actionLink } from "../actions/action.ts";
import { RUN_ACTIONS } from "../actions/run.ts";
import { html, join, nothing, type Html } from "../frame/html.ts";
import { sandboxStatus } from "../frame/status.ts";
import { commandBox, emptyState } from "../frame/bits.ts";
import { sandboxRows, silentNodes } from "../fragments/sandbox-list.ts";
import { commandLines } from "../models/command-lines.ts";
import type { SandboxQuery } from "../models/sandboxes.ts";
import { filterForm, noMatch, paged, searchField } from "../fragments/lists.ts";
import { pagingByToken } from "../models/paging.ts";
import { type Sorting } from "../models/sorting.ts";
import type { RowContext } from "../fragments/sandbox-row.ts";

const filterFields = ({ text, status, label, template, node, project, all }: SandboxQuery): Html =>
  join([
    searchField("text", "Name, id or image", text),
    html`<label for="b-status" class="vh">Status</label
      ><select id="b-status" name="status">
        <option value="">Any status</option>
        ${join(
          SANDBOX_STATUSES.map(
            (other) =>
              html`<option value="${other}" ${other === status ? html` selected` : nothing}>
                ${sandboxStatus(other).word}
              </option>`,
          ),
        )}
      </select>`,
    searchField("label", "Label", label),
    searchField("template", "Template", template),
    searchField("node", "Node", node),
    searchField("project", "Project", project),
    html`<span class="pick"
      ><input
        type="checkbox"
        id="b-all"
        name="all"
        value="yes"
        ${all ? html` checked` : nothing}
      /><label for="b-all">Deleted ones too</label></span
    >`,
  ]);

export interface SandboxListModel {
  readonly page: SandboxPage;
  /** The search has ended early, so that older sandboxes are missing from the sorted list. */
  readonly lacksOlder?: boolean | undefined;
  readonly query: SandboxQuery;
  readonly sorting: Sorting;
  readonly rows: RowContext;
  /** Address of the page with its query. */
  readonly path: string;
}

const OLDER_NOTE = html`<p class="notice warn">
  Only the newest sandboxes were searched and sorted. Filter by status, template, node or project to
  include older ones.
</p>`;

export function sandboxList(id: string, model: SandboxListModel, empty: Html): Html {
  const { page, sorting, rows, path } = model;
  const paging = pagingByToken(page, path);
  const isPartial = paging.links.length > 0;
  const content =
    page.items.length > 0 || isPartial
      ? paged(paging, sandboxRows({ ...rows, boxes: page.items, isPartial, sorting }))
      : empty;
  return html`<div id="${id}">
    ${silentNodes(page)}${model.lacksOlder === true ? OLDER_NOTE : nothing}${content}
  </div>`;
}

export function sandboxesPage(model: SandboxListModel): Html {
  const { query, sorting } = model;
  const { isFiltered } = query;
  const action = "/ui/sandboxes";
  const empty = isFiltered
    ? noMatch(action, sorting)
    : emptyState(
        "No sandboxes are running",
        "A sandbox starts from an image or a template.",
        html`<p><a class="btn" href="/ui/templates?status=READY">Ready templates</a></p>
          ${commandBox(commandLines.runSandbox("TEMPLATE"), "Or")}`,
      );
  return html`<div class="head">
      <div><h1>Sandboxes</h1></div>
      <div class="acts">${actionLink(RUN_ACTIONS.create, undefined, model.rows.visitor)}</div>
    </div>
    ${filterForm({ action, fields: filterFields(query), isFiltered, sorting })}
    ${sandboxList("sandboxes", model, empty)}`;
}
