/** The table of the cluster's sandboxes. */
import type { SandboxInfo, SandboxPage } from "../../domain/index.ts";
import { count } from "../frame/format.ts";
import { html, join, nothing, type Html } from "../frame/html.ts";
import { type ComposeMember, readCompose } from "../models/labels.ts";
import { pagingByToken } from "../models/paging.ts";
import type { Sorting } from "../models/sorting.ts";
import { type RowContext, SANDBOX_HEADS, sandboxRow } from "./sandbox-row.ts";
import { selectionBar } from "./selection-actions.ts";
import { table } from "./tables.ts";

export const silentNodes = ({ unanswered = [] }: SandboxPage): Html =>
  join(
    unanswered.map(
      ({ node_id, reason }) =>
        html`<p class="err">
          No response from ${node_id}: ${reason}. Its sandboxes are shown as last heard of.
        </p>`,
    ),
  );

export interface SandboxRows extends RowContext {
  readonly boxes: readonly SandboxInfo[];
  /** Other pages may have further containers of a compose project. */
  readonly isPartial?: boolean;
  readonly sorting?: Sorting;
}

function composeHead(
  { project, href }: ComposeMember,
  boxes: readonly SandboxInfo[],
  isPartial = false,
): Html {
  const owner = boxes[0]?.project;
  return html`<tr class="group">
    <td colspan="${SANDBOX_HEADS.length}">
      Compose project <a href="${href}" title="Show all its containers">${project}</a>
      <span class="sub"
        >${count(boxes.length, "container")}${isPartial ? " on this page" : ""}${owner && `, project ${owner}`}</span
      >
    </td>
  </tr>`;
}

/** The containers of a compose project stand together, at the place of the newest one. */
function groupedRows(rows: SandboxRows): Html[] {
  const groups = Map.groupBy(rows.boxes, (box) => readCompose(box)?.href ?? box);
  return [...groups.values()].flatMap((boxes) => {
    const compose = boxes[0] && readCompose(boxes[0]);
    const members = boxes.map((box) => sandboxRow(box, rows, compose !== undefined));
    return compose === undefined
      ? members
      : [composeHead(compose, boxes, rows.isPartial), ...members];
  });
}

function sandboxTable(rows: SandboxRows): Html {
  const { boxes, sorting } = rows;
  // Groups would break the order that the visitor has chosen.
  const lines = sorting?.chosen ? boxes.map((box) => sandboxRow(box, rows)) : groupedRows(rows);
  return table("Sandboxes", SANDBOX_HEADS, lines, { sorting, hasLines: true });
}

export const sandboxRows = (rows: SandboxRows): Html =>
  html`<div class="boxes">${selectionBar("sandboxes", rows.visitor)}${sandboxTable(rows)}</div>`;

/** The overview's part. */
export function newestSandboxes(page: SandboxPage, rows: RowContext): Html {
  const isPartial = page.next_token !== undefined;
  const { summary } = pagingByToken(page, "/ui/");
  return html`<section id="newest-sandboxes" class="boxes">
    <h2>Newest sandboxes</h2>
    ${silentNodes(page)}
    ${page.items.length === 0 ? html`<p class="dim">There are no sandboxes.</p>` : sandboxTable({ ...rows, boxes: page.items, isPartial })}
    ${isPartial ? html`<p class="sub more">${summary}. <a href="/ui/sandboxes">All sandboxes</a></p>` : nothing}
  </section>`;
}
