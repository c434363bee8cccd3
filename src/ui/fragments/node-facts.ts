import { reportAccelerator, type NodeFact } from "../../domain/index.ts";
import { html, type Html } from "../frame/html.ts";
import { formatSize } from "../frame/format.ts";
import { nodeStatus } from "../frame/status.ts";
import { sentence } from "../models/templates.ts";
import { acceleratorCell } from "./accelerators.ts";
import { copyable, facts, prose, statusMark, timeAgo, unusualType } from "../frame/bits.ts";
import { storageText } from "../models/nodes.ts";

const disk = (node: NodeFact): Html =>
  html`<meter
      min="0"
      max="100"
      high="85"
      value="${Math.round(node.storage.usage_pct)}"
      aria-label="Disk used"
    ></meter>
    ${storageText(node)}`;

function accelerator(node: NodeFact): Html | string | undefined {
  const { summary, advice } = reportAccelerator(node) ?? {};
  return advice === undefined ? summary : html`<span>${summary}. ${prose(sentence(advice))}</span>`;
}

export const nodeFacts = (node: NodeFact, now: number): Html =>
  html`<section class="card" id="node-facts">
    ${facts([
      ["Node", copyable(node.node_id)],
      ["Address", node.address === "" ? node.node_ip : copyable(node.address)],
      ["Driver", `${node.driver}${node.driver_detail === "" ? "" : ` · ${node.driver_detail}`}`],
      ["Accelerator", accelerator(node)],
      ["Disk", disk(node)],
      ["Processors", String(node.cpu_count)],
      ["Memory", formatSize(node.memory_bytes)],
      ["Guest image", node.guest_image_version || "unknown"],
      ["Agent", node.agent_version || "unknown"],
      ["Guest kernel", node.kernel_version || "unknown"],
      ["Daemon", node.version],
      ["Instance type", unusualType(node.instance_type)],
      ["Started", timeAgo(node.started_at, now)],
    ])}
  </section>`;

/** One row of the list of nodes. */
export const nodeCard = (node: NodeFact, now: number): Html =>
  html`<tr id="node-card-${node.node_id}">
    <td>${statusMark(nodeStatus(node))}</td>
    <th scope="row"><a class="row" href="/ui/nodes/${node.node_id}">${node.node_id}</a></th>
    <td>${node.driver}</td>
    ${acceleratorCell(node)}
    <td>${disk(node)}</td>
    <td><span class="clip">${node.guest_image_version || "unknown"}</span></td>
    <td class="num">${node.version}</td>
    <td class="num">${timeAgo(node.started_at, now)}</td>
  </tr>`;
