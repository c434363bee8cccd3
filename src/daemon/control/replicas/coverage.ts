/**
 * Calculates how many of a node's wanted replicas are READY. A new node gets all templates before
 * it counts as ready.
 */
import { isPlacedOn } from "./placement.ts";
import { trackTemplates, type ResultDeps, type Tracked } from "./template-results.ts";

export interface Coverage {
  readonly wanted: number;
  readonly ready: number;
}

/** @returns the coverage of the members, by node id */
export function createCoverage(deps: ResultDeps): Tracked<ReadonlyMap<string, Coverage>> {
  const counts = new Map<string, { wanted: number; ready: number }>();
  const nodeCount = (nodeId: string) => {
    let count = counts.get(nodeId);
    if (count === undefined) counts.set(nodeId, (count = { wanted: 0, ready: 0 }));
    return count;
  };
  const tracked = trackTemplates<Record<keyof Coverage, string[]>>(deps, {
    nodeTraits: (node) => [node.node_ip, node.healthy, node.drained],
    evaluate(template, nodes) {
      const { status, template_id: id } = template;
      if (status === "FAILED" || status === "DELETING") return undefined;
      const wanted = nodes.filter((node) => isPlacedOn(template, node)).map((node) => node.node_id);
      const ready = wanted.filter(
        (nodeId) => deps.catalog.get(nodeId, "replica", id)?.value?.status === "READY",
      );
      return { wanted, ready };
    },
    count({ wanted, ready }, by) {
      for (const nodeId of wanted) nodeCount(nodeId).wanted += by;
      for (const nodeId of ready) nodeCount(nodeId).ready += by;
    },
  });
  const read = () => {
    tracked.read();
    return counts;
  };
  return { ...tracked, read };
}
