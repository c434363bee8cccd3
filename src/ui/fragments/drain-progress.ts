import { type NodeContents, contentsSummary, hasContents } from "../../domain/index.ts";
import { actionLink } from "../actions/action.ts";
import { type Member, NODE_ACTIONS } from "../actions/nodes.ts";
import { formatSize } from "../frame/format.ts";
import { html, join, nothing, type Html } from "../frame/html.ts";
import type { Visitor } from "../frame/visitor.ts";
import { sentence } from "../models/templates.ts";

/** What remains on a drained node. */
export function drainProgress(contents: NodeContents, member: Member, visitor: Visitor): Html {
  const { responds, evacuation, leaving } = contents;
  const failures = (evacuation?.failed ?? []).map(({ reason }) => reason);
  const reasons = [...new Set([...failures, ...(leaving?.obstacles ?? [])])];
  const state =
    evacuation === undefined
      ? ""
      : `${evacuation.is_active ? "Moving" : "The moves have ended"}: ${evacuation.moved} moved, ${formatSize(evacuation.sent_bytes)} sent.`;
  const moving = (evacuation?.moving ?? []).map(({ kind, id }) => `${kind} ${id}`);
  return html`<section id="drain" class="card">
    <h2>Drain</h2>
    <p>
      ${state} ${responds ? "It has" : "When it last responded, it had"}
      ${contentsSummary(contents)}.
    </p>
    ${moving.length === 0 ? nothing : html`<p class="lead">Now: ${moving.join(", ")}.</p>`}
    ${leaving === undefined ? nothing : html`<p>It leaves the cluster when everything has moved.</p>`}
    ${join(reasons.map((reason) => html`<p class="err">${sentence(reason)}</p>`))}
    ${
      evacuation?.is_active === true || !hasContents(contents)
        ? nothing
        : html`<p class="next">${actionLink(NODE_ACTIONS.evacuate, member, visitor)}</p>`
    }
  </section>`;
}
