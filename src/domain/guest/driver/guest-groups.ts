/** Finds out which nodes can take each other's guests. */
import type { ClusterView } from "../../cluster/cluster.ts";
import type { NodeFact } from "../../node/node-fact.ts";
import { nodeCapabilities } from "./capabilities.ts";
import { misfit } from "../compat/frozen.ts";

/** Judges a guest that `from` would boot now, which records `guest_cpu` in place of `cpu_model`. */
function findObstacle(from: NodeFact, to: NodeFact): string | undefined {
  const { cpu_model: _host, ...recorded } = from.versions_extra;
  return misfit("guest_cpu" in recorded ? { ...from, versions_extra: recorded } : from, to);
}

export function groupByGuests(all: readonly NodeFact[]): NonNullable<ClusterView["guests"]> {
  const nodes = all.filter((node) => nodeCapabilities(node).runsGuests);
  const groups: { readonly first: NodeFact; readonly nodes: string[] }[] = [];
  for (const node of nodes.toSorted((a, b) => (a.node_id < b.node_id ? -1 : 1))) {
    const group = groups.find(
      ({ first }) => !findObstacle(first, node) && !findObstacle(node, first),
    );
    if (group === undefined) groups.push({ first: node, nodes: [node.node_id] });
    else group.nodes.push(node.node_id);
  }
  const [models = [], ...others] = nodes.map((node) => node.guest_support?.cpu_models ?? []);
  const best = models.find((model) => others.every((list) => list.includes(model)));
  return {
    groups: groups.map(({ first, nodes: ids }) => {
      const refusals = new Map<string, string[]>();
      for (const node of nodes) {
        const reason = node === first ? undefined : findObstacle(first, node);
        if (reason !== undefined)
          refusals.set(reason, [...(refusals.get(reason) ?? []), node.node_id]);
      }
      const refused_by = [...refusals].map(([reason, refusing]) => ({
        nodes: refusing.sort(),
        reason,
      }));
      return { nodes: ids, refused_by };
    }),
    ...(best !== undefined && { best_guest_cpu: best }),
  };
}
