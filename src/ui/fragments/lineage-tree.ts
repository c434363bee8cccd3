/** Shows the ancestry of templates and snapshots. Id: `lineage-ID`. */
import type { LineageEntry } from "../../domain/index.ts";
import { count } from "../frame/format.ts";
import { html, join, nothing, type Html } from "../frame/html.ts";
import { buildTrees, type TreeNode } from "../models/snapshots.ts";
import { status } from "../frame/status.ts";
import { statusMark, timeAgo } from "../frame/bits.ts";
import type { Names } from "../models/names.ts";

const MAX_LISTED = 300;

function leaf({ entry, children }: TreeNode, current: string, names: Names, now: number): Html {
  const { id, kind, display_name: name } = entry;
  const path = `/ui/${kind === "snapshot" ? "snapshots" : "templates"}/${encodeURIComponent(id)}`;
  const label = name || (kind === "gone" ? id : names.template(id));
  const link =
    kind === "gone"
      ? html`<span class="dim">${id}, deleted</span>`
      : id === current
        ? html`<b aria-current="true">${label}</b>`
        : html`<a href="${path}">${label}</a>`;
  return html`<li>
    ${link}
    ${
      kind === "gone"
        ? nothing
        : html`<span class="sub">${kind}</span> ${statusMark(status(entry.status))}
            <span class="sub">${timeAgo(entry.created_at, now)}</span>`
    }
    ${
      entry.origin_sandbox_id === ""
        ? nothing
        : html`<span class="sub">of sandbox ${names.sandbox(entry.origin_sandbox_id)}</span>`
    }
    ${children.length === 0 ? nothing : branches(children, current, names, now)}
  </li>`;
}

const branches = (nodes: readonly TreeNode[], current: string, names: Names, now: number): Html =>
  html`<ul>
    ${join(nodes.map((node) => leaf(node, current, names, now)))}
  </ul>`;

/** Empty if there are neither parents nor children. */
export function lineageTree(
  id: string,
  entries: readonly LineageEntry[],
  names: Names,
  now: number,
): Html {
  if (entries.length < 2) return nothing;
  const more = entries.length - MAX_LISTED;
  return html`<section class="lineage" id="lineage-${id}">
    <h2>Lineage</h2>
    ${branches(buildTrees(entries.slice(0, MAX_LISTED)), id, names, now)}
    ${more > 0 ? html`<p class="dim">${count(more, "more entry", "more entries")}.</p>` : nothing}
  </section>`;
}
