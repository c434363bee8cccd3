import { type NodeContents, type NodeFact, describeAccelerator } from "../../domain/index.ts";
import { html, nothing, type Html } from "../frame/html.ts";
import { count } from "../frame/format.ts";
import { nodeStatus } from "../frame/status.ts";
import { nodeCard, nodeFacts } from "../fragments/node-facts.ts";
import { emulationNotice } from "../fragments/accelerators.ts";
import { commandBox, emptyState } from "../frame/bits.ts";
import { graphsPlaceholder } from "../fragments/graphs.ts";
import { searchableList } from "../fragments/lists.ts";
import { table } from "../fragments/tables.ts";
import { commandLines } from "../models/command-lines.ts";
import type { ListPage } from "../models/paging.ts";
import { type SortColumns, byNumber, byStatus, byText, byTime } from "../models/sorting.ts";
import { drainProgress } from "./move.ts";
import { type SandboxListModel, sandboxList } from "./sandboxes.ts";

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

export const NODE_COLUMNS: SortColumns<NodeFact> = {
  Status: byStatus(nodeStatus),
  Node: byText((node) => node.node_id),
  Driver: byText((node) => node.driver),
  Accelerator: byText(describeAccelerator),
  Disk: byNumber((node) => node.storage.usage_pct),
  "Guest image": byText((node) => node.guest_image_version),
  Daemon: byText((node) => node.version),
  Started: byTime((node) => node.started_at),
};

export const nodesPage = (
  nodes: readonly NodeFact[],
  list: ListPage<NodeFact>,
  now: number,
): Html =>
  html`<div class="head">
      <div>
        <h1>Nodes</h1>
        <p class="lead">
          ${nodes.length === 1 ? "This node is not in a cluster." : count(nodes.length, "node")}
        </p>
      </div>
    </div>
    ${emulationNotice(nodes)}
    ${searchableList(list, {
      id: "nodes",
      label: "Name, driver or version",
      empty: nothing,
      rows: table(
        "Nodes",
        HEADS,
        list.items.map((node) => nodeCard(node, now)),
        { sorting: list.sorting },
      ),
    })}`;

/** @param options.isOperator a project's visitors do not see the host's use */
export function nodePage(
  node: NodeFact,
  list: SandboxListModel,
  {
    isOperator,
    drain,
  }: {
    /** What remains on the node, if it is drained. */
    readonly drain: NodeContents | undefined;
    readonly isOperator: boolean;
  },
): Html {
  const empty = emptyState(
    "No sandboxes on this node",
    "Open a ready template and start a sandbox from it.",
    commandBox(commandLines.runSandbox("TEMPLATE"), "Or"),
  );
  return html`${nodeFacts(node, list.rows.now)}${drain && drainProgress(drain)}${isOperator ? graphsPlaceholder({ node: node.node_id }) : nothing}
    <section>
      <h2>Sandboxes</h2>
      ${sandboxList("node-sandboxes", list, list.page.unanswered === undefined ? empty : nothing)}
    </section>`;
}
