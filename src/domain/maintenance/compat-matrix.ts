/**
 * The compat matrix (templates by nodes) and the effects of an upgrade, computed from the versions
 * that replicas are bound to and those that nodes report. Pure, so any node can compute it.
 */
import { z } from "zod";
import {
  COMPAT_POLICIES,
  COMPAT_STATUSES,
  hasVersions,
  scanCompat,
  versionDeltas,
  type CompatStatus,
} from "../guest/compat/compat.ts";
import { mayHoldTemplate } from "../template/resolve.ts";
import type { NodeFact } from "../node/node-fact.ts";
import type { ReplicaStatus, TemplateRecord } from "../records/template-schema.ts";

const text = z.string();
const count = z.number().int().nonnegative();

export const versionDeltaSchema = z.object({
  component: text.describe(
    "guest_image, agent, kernel, or the name of a version that the driver reports",
  ),
  bound: text,
  current: text,
  is_stale: z.boolean().describe("this difference alone makes the replica stale"),
});

export const nodeCompatSchema = z.object({
  node_id: text,
  node_ip: text,
  healthy: z.boolean(),
  compat_status: z.enum(COMPAT_STATUSES),
  compat_policy: z.enum(COMPAT_POLICIES),
  bound_guest_image_version: text,
  current_guest_image_version: text,
  bound_agent_version: text,
  current_agent_version: text,
  bound_kernel_version: text,
  current_kernel_version: text,
  deltas: z.array(versionDeltaSchema),
});
export type TemplateNodeCompat = z.infer<typeof nodeCompatSchema>;

export const compatRowSchema = z.object({
  template_id: text,
  instance_type: text,
  kind: z.enum(["template", "snapshot"]),
  display_name: text,
  origin_sandbox_id: text.describe(
    "for a snapshot: the sandbox that was saved; a rebuild would lose that sandbox's memory",
  ),
  overall: z.enum(COMPAT_STATUSES),
  nodes: z.array(nodeCompatSchema),
});
export type TemplateCompatRow = z.infer<typeof compatRowSchema>;

export const compatMatrixSchema = z.object({
  summary: z.object({
    stale_templates: count,
    stale_snapshots: count
      .optional()
      .describe(
        "stale snapshots of sandboxes, which cannot be rebuilt; absent when there are none",
      ),
    stale_replicas: count,
    affected_nodes: count.describe("nodes with a stale replica"),
    missing_replicas: count,
    unknown_replicas: count,
  }),
  templates: z.array(compatRowSchema),
  next_token: text.optional(),
});
export type TemplateCompatMatrix = z.infer<typeof compatMatrixSchema>;

export interface CompatInput {
  readonly templates: readonly TemplateRecord[];
  /** Nodes as the reader sees them now: `healthy` is its own judgement. */
  readonly nodes: readonly NodeFact[];
  readonly replicas: Iterable<{ readonly id: string; readonly value?: ReplicaStatus }>;
}

export const byText = (a: string, b: string): number => (a < b ? -1 : a > b ? 1 : 0);

type Held = ReadonlyMap<string, ReadonlyMap<string, ReplicaStatus>>;

/** READY replicas by template and node. */
export function readyReplicas(replicas: CompatInput["replicas"]): Held {
  const held = new Map<string, Map<string, ReplicaStatus>>();
  for (const { id, value } of replicas) {
    if (value?.status !== "READY") continue;
    let ofTemplate = held.get(id);
    if (ofTemplate === undefined) held.set(id, (ofTemplate = new Map<string, ReplicaStatus>()));
    ofTemplate.set(value.node_id, value);
  }
  return held;
}

/** Evaluates live. When the node reports no versions, the stored status counts. */
function cellStatus(replica: ReplicaStatus | undefined, node: NodeFact): CompatStatus {
  if (replica === undefined) return "MISSING";
  if (node.healthy && !hasVersions(node)) {
    const live = scanCompat(replica, node);
    return live === "STALE" ? live : (replica.compat_status ?? "UNKNOWN");
  }
  return scanCompat(replica, node);
}

function describeCell({ node, replica, status }: Cell): TemplateNodeCompat {
  const compat_policy = replica?.compat_policy ?? "STRICT";
  return {
    node_id: node.node_id,
    node_ip: node.node_ip,
    healthy: node.healthy,
    compat_status: status,
    compat_policy,
    bound_guest_image_version: replica?.guest_image_version ?? "",
    current_guest_image_version: node.guest_image_version,
    bound_agent_version: replica?.agent_version ?? "",
    current_agent_version: node.agent_version,
    bound_kernel_version: replica?.kernel_version ?? "",
    current_kernel_version: node.kernel_version,
    deltas: replica === undefined ? [] : versionDeltas(replica, node, compat_policy),
  };
}

/** STALE if any cell is, else the first UNKNOWN or MISSING in the order of nodes, else OK. */
function overallStatus(cells: readonly Cell[]): CompatStatus {
  if (cells.some((cell) => cell.status === "STALE")) return "STALE";
  return cells.find((cell) => cell.status !== "OK")?.status ?? "OK";
}

interface Cell {
  readonly node: NodeFact;
  readonly replica: ReplicaStatus | undefined;
  readonly status: CompatStatus;
}

function listCells(
  template: TemplateRecord,
  nodes: readonly NodeFact[],
  held: Pick<ReadonlyMap<string, ReplicaStatus>, "get"> | undefined,
): Cell[] {
  const cells: Cell[] = [];
  for (const node of nodes) {
    // Other nodes make a missing or stale replica by themselves.
    if (template.on_demand === true && !template.desired_nodes.includes(node.node_id)) continue;
    const replica = held?.get(node.node_id);
    const isExpected = node.healthy && mayHoldTemplate(node, template);
    if (replica === undefined && !isExpected) continue;
    cells.push({ node, replica, status: cellStatus(replica, node) });
  }
  return cells;
}

/** The share of one row in the summary of the matrix. */
export interface RowCounts {
  readonly overall: CompatStatus;
  readonly kind: TemplateRecord["kind"];
  readonly staleOn: readonly string[];
  readonly missing: number;
  readonly unknown: number;
}

/** Counts the cells of a row without describing them. @param nodes sorted by id */
export function countRow(
  template: TemplateRecord,
  nodes: readonly NodeFact[],
  readyReplicaOn: (nodeId: string) => ReplicaStatus | undefined,
): RowCounts {
  const cells = listCells(template, nodes, { get: readyReplicaOn });
  const having = (status: CompatStatus) => cells.filter((cell) => cell.status === status);
  return {
    overall: overallStatus(cells),
    kind: template.kind,
    staleOn: having("STALE").map(({ node }) => node.node_id),
    missing: having("MISSING").length,
    unknown: having("UNKNOWN").length,
  };
}

export interface MatrixFilter {
  /** Only rows with this overall status. */
  readonly status?: CompatStatus | undefined;
  /** Only this template's row. */
  readonly template_id?: string | undefined;
}

export interface MatrixPage extends MatrixFilter {
  /** Only rows whose template id is greater. */
  readonly after?: string | undefined;
  readonly limit?: number | undefined;
}

/**
 * Rows: every definition, snapshots included, by id. Cells: healthy nodes of the row's instance
 * type in its distribution scope, by node id, and every other node that holds a READY replica of
 * it. Only a healthy node can be MISSING one. The summary counts all rows, but only the rows on the
 * page get their cells described.
 */
export function getCompatMatrix(
  input: CompatInput,
  page: MatrixPage = {},
): Omit<TemplateCompatMatrix, "next_token"> & { readonly hasMore: boolean } {
  const { status: wanted, template_id: only, after = "", limit = Infinity } = page;
  const held = readyReplicas(input.replicas);
  const nodes = [...input.nodes].sort((a, b) => byText(a.node_id, b.node_id));
  const counts = { OK: 0, STALE: 0, UNKNOWN: 0, MISSING: 0 };
  const affected = new Set<string>();
  const templates: TemplateCompatRow[] = [];
  let stale_templates = 0;
  let stale_snapshots = 0;
  let hasMore = false;
  const sorted = [...input.templates].sort((a, b) => byText(a.template_id, b.template_id));
  for (const template of sorted) {
    const { template_id, instance_type, kind } = template;
    const cells = listCells(template, nodes, held.get(template_id));
    for (const { status, node } of cells) {
      counts[status]++;
      if (status === "STALE") affected.add(node.node_id);
    }
    const overall = overallStatus(cells);
    if (overall === "STALE") {
      if (kind === "snapshot") stale_snapshots++;
      else stale_templates++;
    }
    if (template_id <= after || (wanted !== undefined && overall !== wanted)) continue;
    if (only !== undefined && template_id !== only) continue;
    if (templates.length >= limit) hasMore = true;
    else {
      const described = cells.map(describeCell);
      const { display_name = "", origin_sandbox_id = "" } = template;
      templates.push({
        template_id,
        instance_type,
        kind,
        display_name,
        origin_sandbox_id,
        overall,
        nodes: described,
      });
    }
  }
  return {
    summary: {
      stale_templates,
      ...(stale_snapshots === 0 ? {} : { stale_snapshots }),
      stale_replicas: counts.STALE,
      affected_nodes: affected.size,
      missing_replicas: counts.MISSING,
      unknown_replicas: counts.UNKNOWN,
    },
    templates,
    hasMore,
  };
}
