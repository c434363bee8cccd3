/** Determines what the removal of a member costs beside its losses, and what prevents the removal. */
import type { ClusterView } from "../cluster/cluster.ts";
import type { TemplateInfo } from "../records/template-schema.ts";

export interface RemovalCost {
  /**
   * Templates that are ready on no other node. No sandbox starts from them until another one is.
   */
  readonly onlyReplicas: readonly TemplateInfo[];
  /** Number of members after the removal. */
  readonly left: number;
  /** Why the removal is not possible now; blank when it is. */
  readonly blocked: string;
}

const isOnly = (nodeId: string, holders: readonly { readonly node_id: string }[]): boolean =>
  holders.length === 1 && holders[0]?.node_id === nodeId;

/** Reports whether a template is ready on that node and on no other. */
export const isReadyOnlyAt = (nodeId: string, { kind, replicas }: TemplateInfo): boolean =>
  kind === "template" &&
  isOnly(
    nodeId,
    replicas.filter(({ status }) => status === "READY"),
  );

/**
 * Computes the cost as the responding node sees it.
 * @param templates at least all those that are ready only at the node
 */
export function removalCost(
  nodeId: string,
  view: ClusterView,
  templates: readonly TemplateInfo[],
): RemovalCost {
  return {
    onlyReplicas: templates.filter((template) => isReadyOnlyAt(nodeId, template)),
    left: view.members.filter((member) => member.node_id !== nodeId).length,
    blocked: blockedBy(nodeId, view),
  };
}

function blockedBy(nodeId: string, view: ClusterView): string {
  if (!view.clustered) return "This node is not in a cluster.";
  if (nodeId === view.node_id) return "This node cannot remove itself: let it leave instead.";
  if (!view.members.some((member) => member.node_id === nodeId)) return "The node is not a member.";
  if (view.quorum.available) return "";
  const both = view.quorum.voters.length === 2 ? "A cluster of two nodes needs both: b" : "B";
  return `There is no quorum, so nothing can be changed. ${both}ring a voter back first.`;
}
