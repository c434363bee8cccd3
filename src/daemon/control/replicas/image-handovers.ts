/** Tells a drained node how many images other nodes still have to take over. */
import { startsOnDemand } from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Nodes } from "../records/nodes.ts";

/** Counts the on-demand templates whose only copy another node is going to take from this node. */
export function countHandovers(
  { catalog, records }: NodeDeps<"catalog" | "records">,
  nodes: Pick<Nodes, "all" | "self">,
): number {
  const others = nodes.all().filter((node) => node.healthy && !node.drained);
  let count = 0;
  for (const template of records.list("template")) {
    if (template.on_demand !== true || template.image_dropped === true) continue;
    const holds = (nodeId: string) =>
      catalog.get(nodeId, "holding", template.artifact_id ?? "")?.value?.complete === true;
    if (!holds(nodes.self) || others.some(({ node_id }) => holds(node_id))) continue;
    if (others.some((node) => startsOnDemand(template, node))) count++;
  }
  return count;
}
