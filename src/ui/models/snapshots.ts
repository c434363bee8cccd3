/** Texts about snapshots of sandboxes. Pure. */
import { ALL_NODES, TEMPLATE_STATUSES, knownStatus } from "../../domain/index.ts";
import type {
  DeliverSnapshotRequest,
  LineageEntry,
  NodeFact,
  RuntimeRefList,
  SandboxInfo,
  SnapshotFilter,
  SnapshotInfo,
} from "../../domain/index.ts";
import { count, formatSize } from "../frame/format.ts";
import { nodeChoices, shortList } from "./redo.ts";
import { sentence } from "./templates.ts";
import type { Names } from "./names.ts";
import { sandboxName } from "./sandboxes.ts";

export const snapshotName = (snapshot: Pick<SnapshotInfo, "snapshot_id" | "display_name">) =>
  snapshot.display_name === "" ? snapshot.snapshot_id : snapshot.display_name;

const usersText = (number: number): string =>
  number === 0 ? "No sandbox uses it." : `${count(number, "sandbox uses", "sandboxes use")} it.`;

/** Summarises the snapshot's state. */
export function snapshotSentence(snapshot: SnapshotInfo, names: Names): string {
  const of =
    snapshot.origin_sandbox_id === ""
      ? ""
      : ` of sandbox ${names.sandbox(snapshot.origin_sandbox_id)}`;
  switch (snapshot.status) {
    case "READY":
      return `Memory and disk${of}. ${usersText(snapshot.runtime_ref_count)}`;
    case "FAILED":
      return `Failed: ${sentence(snapshot.last_error || "no reason was recorded")}`;
    case "DELETING":
      return "Being deleted on all nodes.";
    default:
      return `Being made${of}: the sandbox is paused while its memory is saved.`;
  }
}

const FIELDS = ["text", "snapshot_id", "sandbox_id", "name"] as const;
/** Possible numbers of rows per page. */
export const ROWS = [20, 50, 100] as const;

export interface SnapshotQuery {
  readonly filter: SnapshotFilter;
  readonly isFiltered: boolean;
}

/**
 * Reads the filters and the position from the address.
 * @throws AppError invalid_request for an unknown status
 */
export function readSnapshotQuery(query: (name: string) => string | undefined): SnapshotQuery {
  const entries = FIELDS.flatMap((name) => {
    const value = (query(name) ?? "").trim().slice(0, 256);
    return value === "" ? [] : [[name, value] as const];
  });
  const status = knownStatus(query("status"), TEMPLATE_STATUSES);
  const limit = ROWS.find((row) => String(row) === query("limit")) ?? ROWS[0];
  const next = query("next_token") ?? "";
  return {
    filter: {
      ...Object.fromEntries(entries),
      ...(status === undefined ? {} : { status }),
      limit,
      ...(next === "" ? {} : { next_token: next }),
    },
    isFiltered: entries.length > 0 || status !== undefined,
  };
}

export interface TreeNode {
  readonly entry: LineageEntry;
  readonly children: readonly TreeNode[];
}

/** Entries as trees, parents first. */
export function buildTrees(entries: readonly LineageEntry[]): TreeNode[] {
  const ids = new Set(entries.map((entry) => entry.id));
  const below = (id: string): TreeNode[] =>
    entries
      .filter((entry) => entry.depth > 0 && entry.parent_id === id)
      .map((entry) => ({ entry, children: below(entry.id) }));
  return entries
    .filter((entry) => entry.depth === 0 || !ids.has(entry.parent_id))
    .map((entry) => ({ entry, children: below(entry.id) }));
}

/** Lists the effects of taking a snapshot. */
export const createEffects = (box: SandboxInfo): string[] => [
  `Sandbox ${sandboxName(box)} on ${box.node_id} is paused briefly while its memory is saved.`,
  "New sandboxes can be started from the snapshot, and this one can be rolled back to it.",
  "The snapshot stays when the sandbox is deleted.",
];

/** Lists the effects of a rollback, and the reason if it is impossible. */
export function rollbackPlan(
  snapshot: SnapshotInfo,
  box: SandboxInfo | undefined,
  here: string,
  names: Names,
) {
  const { origin_sandbox_id, origin_node_id: node } = snapshot;
  const name = names.sandbox(origin_sandbox_id);
  const effects = [
    `Sandbox ${name} on ${node} is rolled back to ${snapshotName(snapshot)}, taken at ${snapshot.created_at}.`,
    "Everything since then is lost: memory, files, connections. This cannot be undone.",
    "If the rollback fails, the sandbox continues as it is.",
  ];
  const isGone = box === undefined && node === here;
  const blocked =
    snapshot.status !== "READY"
      ? `The snapshot is ${snapshot.status.toLowerCase()}, not ready.`
      : isGone
        ? `Sandbox ${name} is no longer running. Run a new one from the snapshot instead.`
        : undefined;
  return { effects, blocked };
}

/** Names of the form's fields. */
export const TO_ALL = "to-all";
export const toField = (nodeId: string): string => `to-node-${nodeId}`;

/** Returns the selected nodes. */
export function readDelivery(
  form: Readonly<Record<string, string>>,
): DeliverSnapshotRequest["nodes"] {
  if (form[TO_ALL] !== undefined) return ALL_NODES;
  const prefix = toField("");
  return Object.keys(form)
    .filter((field) => field.startsWith(prefix))
    .map((field) => field.slice(prefix.length))
    .sort();
}

/** Lists the effects of a delivery and the chosen nodes, and the reason if it is impossible. */
export function deliveryPlan(snapshot: SnapshotInfo, nodes: readonly NodeFact[]) {
  const holders = snapshot.replicas.flatMap(({ node_id, status }) =>
    status === "READY" ? [node_id] : [],
  );
  const size = formatSize(snapshot.rootfs_size_bytes_at_snapshot);
  const from = holders.length === 0 ? "" : ` from ${shortList(holders)}`;
  const effects = [
    `Memory and disk (${size}) are copied${from} as chunks.`,
    "Sandboxes can then be started from it there. Running sandboxes are not affected.",
    "Incompatible nodes are refused with a reason before anything is copied.",
  ];
  const lacking = nodes.filter(({ node_id }) => !holders.includes(node_id));
  const blocked =
    snapshot.status !== "READY"
      ? `The snapshot is ${snapshot.status.toLowerCase()}, not ready.`
      : lacking.length === 0
        ? "Every node already has it."
        : undefined;
  return { effects, blocked, choices: nodeChoices(lacking, []) };
}

/**
 * Lists the effects of a deletion, and the reason if it is impossible. Uses fresh refs of all
 * nodes.
 */
export function deletionPlan(
  snapshot: SnapshotInfo,
  refs: RuntimeRefList,
  children: readonly LineageEntry[],
  names: Names,
) {
  const nodes = snapshot.replicas.map((replica) => replica.node_id);
  const size = formatSize(snapshot.rootfs_size_bytes_at_snapshot);
  const effects = [
    `Snapshot ${snapshotName(snapshot)} (${size}) is deleted. This cannot be undone.`,
    nodes.length === 0 ? "No node has it." : `It is removed on ${shortList(nodes)}.`,
    ...(children.length === 0
      ? []
      : [`${count(children.length, "snapshot")} made after it stay usable.`]),
    ...refs.unanswered.map(
      ({ node_id }) => `No response from ${node_id}. The deletion is refused until it responds.`,
    ),
  ];
  const users = refs.items.map((ref) => names.sandbox(ref.sandbox_id));
  const blocked =
    refs.count === 0
      ? undefined
      : `In use by ${count(refs.count, "sandbox", "sandboxes")}: ${shortList(users)}.`;
  return { effects, blocked };
}
