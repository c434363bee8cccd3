/** The table of what each node uses now. */
import {
  combineUse,
  total,
  type NodeFact,
  type NodeUseList,
  type ResourceUse,
} from "../../domain/index.ts";
import { formatSize } from "../frame/format.ts";
import { html, nothing, type Html } from "../frame/html.ts";
import { nodeStatus } from "../frame/status.ts";
import { formatAmount } from "../models/graphs.ts";
import { acceleratorCell } from "./accelerators.ts";
import { statusMark, useMeter } from "../frame/bits.ts";
import { table } from "./tables.ts";

function cell(
  label: string,
  used: number | null,
  all: number | null,
  format: (value: number) => string,
): Html {
  if (used === null || all === null) return html`<td class="dim">not measured yet</td>`;
  return html`<td class="num use">
    ${format(used)} used <span class="dim">· ${format(Math.max(0, all - used))} free</span>
    ${useMeter(`${label} used`, used, all)}
  </td>`;
}

const cells = (use: ResourceUse, sandboxesHref: string): Html =>
  html`<td class="num"><a href="${sandboxesHref}">${use.sandboxes} running</a></td>
    ${cell("Memory", use.memory_used_bytes, use.memory_total_bytes, formatSize)}
    ${cell("Processors", use.cpus_used, use.cpus_total, formatAmount)}
    ${cell("Disk", use.disk_used_bytes, use.disk_total_bytes, formatSize)}`;

function row(node: NodeFact, { items, unanswered }: NodeUseList): Html {
  const { node_id: id } = node;
  const use = items.find(({ node_id }) => node_id === id);
  const reason = unanswered.find(({ node_id }) => node_id === id)?.reason ?? "it is not a member";
  return html`<tr id="use-${id}">
    <td>${statusMark(nodeStatus(node))}</td>
    <th scope="row"><a class="row" href="/ui/nodes/${id}">${id}</a></th>
    ${acceleratorCell(node)}
    ${
      use === undefined
        ? html`<td colspan="4" class="dim">Not known: ${reason}</td>`
        : cells(use, `/ui/sandboxes?node=${encodeURIComponent(id)}`)
    }
  </tr>`;
}

const HEADS = ["Status", "Node", "Accelerator", "Sandboxes", "Memory", "Processors", "Disk"];

export function nodeUse(nodes: readonly NodeFact[], use: NodeUseList): Html {
  const sum =
    use.items.length < 2
      ? nothing
      : html`<tr class="sum">
          <td></td>
          <th scope="row">
            ${use.items.length === nodes.length ? "All nodes" : `These ${use.items.length} nodes`}
          </th>
          <td></td>
          ${cells(combineUse(use.items, total), "/ui/sandboxes")}
        </tr>`;
  return table("Use of the nodes", HEADS, [...nodes.map((node) => row(node, use)), sum]);
}
