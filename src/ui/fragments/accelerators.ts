/** Shows which nodes emulate their guests, why, and what to do. */
import {
  EMULATION_WARNING,
  describeAccelerator,
  findAccelerator,
  lacksKvm,
  type NodeFact,
} from "../../domain/index.ts";
import { html, join, nothing, type Html } from "../frame/html.ts";
import { sentence } from "../models/templates.ts";
import { prose } from "../frame/bits.ts";

const MAX_NAMES = 5;

export const acceleratorCell = (node: NodeFact): Html =>
  html`<td><span class="${lacksKvm(node) ? "warn" : ""}">${describeAccelerator(node)}</span></td>`;

function listNames(ids: readonly string[]): Html {
  const links = ids
    .slice(0, MAX_NAMES)
    .map((id, at) => html`${at > 0 ? ", " : ""}<a href="/ui/nodes/${id}">${id}</a>`);
  return html`${join(links)}${ids.length > MAX_NAMES ? ` and ${ids.length - MAX_NAMES} more` : ""}`;
}

/** Nodes with equal diagnoses share a paragraph. */
export function emulationNotice(nodes: readonly NodeFact[]): Html {
  const groups = new Map<string, string[]>();
  for (const node of nodes.filter((node) => findAccelerator(node) === "emulation")) {
    const found = node.kvm_diagnosis;
    const text = found === undefined ? "." : `, because ${found.cause}. For KVM, ${found.remedy}.`;
    groups.set(text, [...(groups.get(text) ?? []), node.node_id]);
  }
  const paragraphs = [...groups].map(
    ([text, ids]) =>
      html`<p>${listNames(ids)} ${ids.length > 1 ? "use" : "uses"} emulation${prose(text)}</p>`,
  );
  const notice = html`<div class="emulation warn">
    <strong>${sentence(EMULATION_WARNING)}</strong>${join(paragraphs)}
  </div>`;
  return html`<div id="emulation">${groups.size === 0 ? nothing : notice}</div>`;
}
