import { redoLink } from "../actions/template-jobs.ts";
import { confirmLink, emptyState, statusMark } from "../frame/bits.ts";
import { html, nothing, type Html } from "../frame/html.ts";
import { status } from "../frame/status.ts";
import type { Visitor } from "../frame/visitor.ts";
import { findTemplate } from "../models/lookups.ts";
import { listHealthy, replicaViews, type Replicated } from "../models/replicas.ts";
import { table } from "./tables.ts";

const whyLink = (template: string, node: string): Html =>
  confirmLink(
    `/ui/templates/${template}/why?${new URLSearchParams({ node }).toString()}`,
    "Why?",
    "small",
  );

/** Wanted and actual state of the replica on each node. */
export function replicaTable(replicated: Replicated, visitor: Visitor): Html {
  const { template_id: id } = replicated;
  const template = findTemplate(visitor.services, id);
  const rows = replicaViews(replicated, listHealthy(visitor.services.nodes.list())).map(
    (view) =>
      html`<tr id="replica-${id}-${view.nodeId}">
        <th scope="row"><a class="row" href="/ui/nodes/${view.nodeId}">${view.nodeId}</a></th>
        <td>${view.goal}</td>
        <td>${statusMark(view.actual)}</td>
        <td>${statusMark(view.compat ?? status("UNKNOWN"))}</td>
        <td class="wide">
          ${view.error === "" ? nothing : html`<span class="err">${view.error}</span>`}
          ${view.isReady ? nothing : whyLink(id, view.nodeId)}
          ${view.wantsRedo && template && redoLink(template, [view.nodeId], visitor, { look: "small" })}
          ${view.versions === "" ? nothing : html`<div>${view.versions}</div>`}
          ${view.timings === "" ? nothing : html`<div class="sub">${view.timings}</div>`}
        </td>
      </tr>`,
  );
  const columns = ["Node", "Goal", "Actual", "Compat", "Bound versions and timings"];
  return html`<div id="replicas-${id}">
    ${rows.length === 0 ? emptyState("No replicas", "Nodes create their replicas after the root filesystem was built.") : table("Replicas", columns, rows)}
  </div>`;
}
