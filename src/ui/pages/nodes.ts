import type { NodeContents, NodeFact, SandboxPage } from "../../domain/index.ts";
import { html, join, nothing, type Html } from "../frame/html.ts";
import { count } from "../frame/format.ts";
import { nodeCard, nodeFacts } from "../fragments/node-facts.ts";
import { emulationNotice } from "../fragments/accelerators.ts";
import { commandBox, emptyState } from "../fragments/bits.ts";
import { graphsPlaceholder } from "../fragments/graphs.ts";
import {
  loadMeasured,
  sandboxRows,
  silentNodes,
  type SandboxRows,
} from "../fragments/sandbox-list.ts";
import { commandLines } from "../models/command-lines.ts";
import { drainProgress } from "./move.ts";

const HEADS = [
  "Status",
  "Node",
  "Driver",
  "Accelerator",
  "Disk",
  "Guest image",
  "Daemon",
  "Started",
];

export const nodesPage = (nodes: readonly NodeFact[], now: number): Html =>
  html`<div class="head">
      <div>
        <h1>Nodes</h1>
        <p class="lead">
          ${nodes.length === 1 ? "This node is not in a cluster." : count(nodes.length, "node")}
        </p>
      </div>
    </div>
    ${emulationNotice(nodes)}
    <div class="tbl">
      <table class="rows">
        <caption class="vh">
          Nodes
        </caption>
        <thead>
          <tr>
            ${join(HEADS.map((name) => html`<th scope="col">${name}</th>`))}
          </tr>
        </thead>
        <tbody>
          ${join(nodes.map((node) => nodeCard(node, now)))}
        </tbody>
      </table>
    </div>`;

const moreLink = (nodeId: string, { next_token }: SandboxPage): Html =>
  next_token === undefined
    ? nothing
    : html`<p>
        <a href="/ui/sandboxes?${new URLSearchParams({ node: nodeId, next_token }).toString()}"
          >Older sandboxes</a
        >
      </p>`;

/** @param options.isOperator a project's visitors do not see the host's use */
export function nodePage(
  node: NodeFact,
  page: SandboxPage,
  rows: Omit<SandboxRows, "boxes">,
  {
    isOperator,
    needsMeasuring,
    drain,
  }: {
    /** What remains on the node, if it is drained. */
    readonly drain: NodeContents | undefined;
    readonly isOperator: boolean;
    readonly needsMeasuring: boolean;
  },
): Html {
  const measured = `/ui/nodes/${node.node_id}?use=yes`;
  const empty = emptyState(
    "No sandboxes on this node",
    "Open a ready template and start a sandbox from it.",
    commandBox(commandLines.runSandbox("TEMPLATE"), "Or"),
  );
  return html`${nodeFacts(node, rows.now)}${drain && drainProgress(drain)}${isOperator ? graphsPlaceholder({ node: node.node_id }) : nothing}
    <section
      id="node-sandboxes"
      hx-get="${measured}"
      hx-trigger="sandboxes-changed from:body"
      hx-select="#node-sandboxes"
      hx-target="#node-sandboxes"
      hx-swap="outerMorph"
    >
      <h2>Sandboxes</h2>
      ${silentNodes(page)}
      ${page.items.length > 0 ? sandboxRows({ ...rows, boxes: page.items, isPartial: page.next_token !== undefined }) : page.unanswered === undefined ? empty : nothing}
      ${moreLink(node.node_id, page)}${needsMeasuring ? loadMeasured("node-sandboxes", measured) : nothing}
    </section>`;
}
