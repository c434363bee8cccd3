/** Keeps the status of each template in the compat matrix, and the totals over all of them. */
import {
  countRow,
  type NodeFact,
  type RowCounts,
  type TemplateCompatMatrix,
} from "../../../domain/index.ts";
import { trackTemplates, type ResultDeps, type Tracked } from "./template-results.ts";

interface MatrixTotals {
  readonly summary: TemplateCompatMatrix["summary"];
  /** By template id. */
  readonly rows: ReadonlyMap<string, RowCounts>;
}

/** The fields of a node that decide about its replicas. */
export const compatTraits = (node: NodeFact): unknown[] => [
  ...[node.node_ip, node.healthy, node.guest_image_version],
  ...[node.agent_version, node.kernel_version, node.versions_extra, node.guest_support],
];

export function createMatrixTotals(deps: ResultDeps): Tracked<MatrixTotals> {
  const staleOn = new Map<string, number>();
  const stale = { template: 0, snapshot: 0 };
  const replicas = { stale_replicas: 0, missing_replicas: 0, unknown_replicas: 0 };
  const tracked = trackTemplates<RowCounts>(deps, {
    nodeTraits: compatTraits,
    evaluate: (template, nodes) =>
      countRow(template, nodes, (nodeId) => {
        const replica = deps.catalog.get(nodeId, "replica", template.template_id)?.value;
        return replica?.status === "READY" ? replica : undefined;
      }),
    count(row, by) {
      if (row.overall === "STALE") stale[row.kind] += by;
      replicas.stale_replicas += by * row.staleOn.length;
      replicas.missing_replicas += by * row.missing;
      replicas.unknown_replicas += by * row.unknown;
      for (const node of row.staleOn) staleOn.set(node, (staleOn.get(node) ?? 0) + by);
    },
  });
  const read = () => ({
    rows: tracked.read(),
    summary: {
      stale_templates: stale.template,
      ...(stale.snapshot === 0 ? {} : { stale_snapshots: stale.snapshot }),
      ...replicas,
      affected_nodes: [...staleOn.values()].filter((count) => count > 0).length,
    },
  });
  return { ...tracked, read };
}
