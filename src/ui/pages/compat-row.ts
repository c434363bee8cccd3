/** Compat of one template: versions on each node, and possible actions. */
import type { TemplateCompatRow, TemplateNodeCompat } from "../../domain/index.ts";
import { actionLink } from "../actions/action.ts";
import type { Visitor } from "../frame/visitor.ts";
import { COMPAT_ACTIONS } from "../actions/compat.ts";
import { redoLink } from "../actions/template-jobs.ts";
import { MEANINGS, deltaText, nodesThatAre } from "../models/compat.ts";
import { emptyState, pageHead, statusMark } from "../frame/bits.ts";
import { compatLegend } from "../fragments/heat-map.ts";
import { table } from "../fragments/tables.ts";
import { html, join, nothing, type Html } from "../frame/html.ts";
import { sentenceCase, status } from "../frame/status.ts";
import { templateName, templatePath } from "../models/templates.ts";

export function compatRowPage(row: TemplateCompatRow, visitor: Visitor): Html {
  const { templates, nodes } = visitor.services;
  const drained = new Set(nodes.list().flatMap((node) => (node.drained ? node.node_id : [])));
  const stale = nodesThatAre(row, "STALE").filter((node) => !drained.has(node));
  const redo = { text: "Make stale replicas again", look: "primary", isStale: true };
  const head = pageHead({
    title: html`${templateName(row)} ${statusMark(status(row.overall))}`,
    lead: MEANINGS[row.overall],
    crumb: { href: "/ui/compat", text: "Compat" },
    actions: join([
      redoLink(templates.get(row.template_id), stale, visitor, redo),
      actionLink(COMPAT_ACTIONS.adopt, row, visitor),
      html`<a class="btn" href="${templatePath(row)}">${sentenceCase(row.kind)}</a>`,
    ]),
  });
  const columns = ["Node", "Compat", "Made with → would boot now", "Compared"];
  const cells =
    row.nodes.length === 0
      ? emptyState("No nodes", "No healthy node should have it, and no node has a ready replica.")
      : table("Compat of the template on each node", columns, row.nodes.map(line));
  return html`${head}
    <div id="compat-row">${cells}</div>
    <section>${compatLegend()}</section>`;
}

const line = (cell: TemplateNodeCompat): Html =>
  html`<tr id="node-${cell.node_id}">
    <th scope="row">
      <a class="row" href="/ui/nodes/${cell.node_id}">${cell.node_id}</a>
      ${cell.healthy ? nothing : html`<span class="sub">down; last known state</span>`}
    </th>
    <td>${statusMark(status(cell.compat_status))}</td>
    <td class="wide">${cell.compat_status === "MISSING" ? "No ready replica" : versions(cell)}</td>
    <td>
      ${
        cell.compat_policy === "STRICT"
          ? "Guest image, agent and other versions of the driver"
          : "Guest image"
      }
    </td>
  </tr>`;

function versions(cell: TemplateNodeCompat): Html {
  const same = `guest image ${cell.bound_guest_image_version}, agent ${cell.bound_agent_version}`;
  if (cell.deltas.length === 0) return html`The same: ${same}`;
  return html`${join(
    cell.deltas.map(
      (delta) =>
        html`<div>
          ${deltaText(delta)}${delta.is_stale ? html` <b class="warn">stale by this</b>` : nothing}
        </div>`,
    ),
  )}`;
}
