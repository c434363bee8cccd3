import {
  type ClusterView,
  type NodeContents,
  type NodeFact,
  clusterAttention,
  describeAccelerator,
  warningAttention,
} from "../../domain/index.ts";
import { html, nothing, type Html } from "../frame/html.ts";
import { count } from "../frame/format.ts";
import { nodeStatus } from "../frame/status.ts";
import { nodeCard, nodeFacts } from "../fragments/node-facts.ts";
import { emulationNotice } from "../fragments/accelerators.ts";
import { commandBox, emptyState, pageHead, statusMark } from "../frame/bits.ts";
import { graphsPlaceholder } from "../fragments/graphs.ts";
import { searchableList } from "../fragments/lists.ts";
import { table } from "../fragments/tables.ts";
import { commandLines } from "../models/command-lines.ts";
import type { ListPage } from "../models/paging.ts";
import { type SortColumns, byNumber, byStatus, byText, byTime } from "../models/sorting.ts";
import { actionLink } from "../actions/action.ts";
import { NODE_ACTIONS } from "../actions/nodes.ts";
import { drainProgress } from "../fragments/drain-progress.ts";
import { problemSection } from "../fragments/overview-parts.ts";
import type { Visitor } from "../frame/visitor.ts";
import { nodeSentence } from "../models/nodes.ts";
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
  html`${pageHead({ title: "Nodes", lead: `${nodes.filter(({ healthy }) => healthy).length} of ${count(nodes.length, "node")} healthy.` })}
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

/** What a project's visitors do not see. */
interface NodeInCluster {
  readonly view: ClusterView;
  /** What remains on the node, if it is drained. */
  readonly contents: NodeContents | undefined;
}

function head(node: NodeFact, visitor: Visitor, cluster?: NodeInCluster): Html {
  const { drain, undrain } = NODE_ACTIONS;
  const member = cluster && { id: node.node_id, view: cluster.view };
  const top = pageHead({
    title: html`${node.node_id} ${statusMark(nodeStatus(node))}`,
    lead: nodeSentence(node),
    crumb: { href: "/ui/nodes", text: "Nodes" },
    actions: member ? actionLink(node.drained ? undrain : drain, member, visitor) : nothing,
  });
  if (!cluster || !member) return top;
  const problems = [
    ...clusterAttention(cluster.view, visitor.now),
    ...warningAttention(cluster.view),
  ].filter(({ subject, isPassing }) => subject === node.node_id && !isPassing);
  return html`${top}${problemSection(problems, visitor.now)}
  ${cluster.contents && drainProgress(cluster.contents, member, visitor)}`;
}

export function nodePage(
  node: NodeFact,
  list: SandboxListModel,
  visitor: Visitor,
  cluster?: NodeInCluster,
): Html {
  const empty = emptyState(
    "No sandboxes on this node",
    "Open a ready template and start a sandbox from it.",
    commandBox(commandLines.of("sandbox", "run", "TEMPLATE"), "Or"),
  );
  return html`${head(node, visitor, cluster)}${nodeFacts(node, visitor.now)}${cluster && graphsPlaceholder({ node: node.node_id })}
    <section>
      <h2>Sandboxes</h2>
      ${sandboxList("node-sandboxes", list, list.page.unanswered === undefined ? empty : nothing)}
    </section>`;
}
