/** The choice of the node that something moves to, and the progress of a node that is emptied. */
import { contentsSummary, type NodeContents, type NodeFact } from "../../domain/index.ts";
import { formatSize } from "../frame/format.ts";
import { html, join, nothing, type Html } from "../frame/html.ts";
import type { Input } from "../models/inputs.ts";
import { nodeChoices } from "../models/run-form.ts";
import { sentence } from "../models/templates.ts";
import type { Confirmation } from "./confirm.ts";

/** @param from the node that is left out */
export function targetField(
  nodes: readonly NodeFact[],
  from?: string,
): Pick<Confirmation, "inputs" | "blocked"> {
  const choices = nodeChoices(nodes).filter(([id]) => id !== from);
  if (choices.length === 0) return { blocked: "No other node is healthy and free of a drain." };
  const options = [["", "The least loaded node that fits"] as const, ...choices];
  const hint = "The page waits until the move has ended";
  return { inputs: [{ name: "node", label: "To node", hint, kind: "select", options, flag: "" }] };
}

/** The API's request for a form with `targetField`. */
export const moveBody = (form: Readonly<Record<string, string>>): string =>
  JSON.stringify({ node: form["node"] || undefined });

export const DRAIN_INPUT: Input = {
  name: "move",
  label: "Move its sandboxes and volumes away",
  hint: "They continue on other nodes",
  kind: "checkbox",
  flag: "--move",
};

/** What remains on a drained node. Id: `drain`. */
export function drainProgress(contents: NodeContents): Html {
  const { node_id, evacuation, leaving } = contents;
  const failures = (evacuation?.failed ?? []).map(({ reason }) => reason);
  const reasons = [...new Set([...failures, ...(leaving?.obstacles ?? [])])];
  const state =
    evacuation === undefined
      ? ""
      : `${evacuation.is_active ? "Moving" : "The moves have ended"}: ${evacuation.moved} moved, ${formatSize(evacuation.sent_bytes)} sent.`;
  const moving = (evacuation?.moving ?? []).map(({ kind, id }) => `${kind} ${id}`);
  return html`<section id="drain" class="card">
    <h2>Drain</h2>
    <p>${state} It has ${contentsSummary(contents)}.</p>
    ${moving.length === 0 ? nothing : html`<p class="lead">Now: ${moving.join(", ")}.</p>`}
    ${leaving === undefined ? nothing : html`<p>It leaves the cluster when everything has moved.</p>`}
    ${join(reasons.map((reason) => html`<p class="err">${sentence(reason)}</p>`))}
    ${
      evacuation?.is_active === true || contents.sandboxes.length + contents.volumes.length === 0
        ? nothing
        : html`<p class="next">
            <a class="btn" href="/ui/nodes/${node_id}/drain">Move them away</a>
          </p>`
    }
  </section>`;
}
