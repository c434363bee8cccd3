/** Lists what only one node has and nobody can make again, as far as this node knows. */
import { CLUSTER, findOnlyCopies, startsOnDemand, type OnlyCopy } from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Nodes } from "../records/nodes.ts";
import { listReplicas, type Records } from "../records/records.ts";

export interface CopyDeps extends NodeDeps<"catalog" | "nodes"> {
  readonly records: Pick<Records, "list">;
}

export interface OnlyCopyOptions {
  /** Reports whether the copies of another node count. Default: those of all members do. */
  readonly isCounted?: (nodeId: string) => boolean;
  /** See `CopySight`. */
  readonly includesRebuildable?: boolean;
}

export function onlyCopies(
  { catalog, records, nodes }: CopyDeps,
  nodeId: string,
  { isCounted = () => true, includesRebuildable = false }: OnlyCopyOptions = {},
): OnlyCopy[] {
  const counts = (holder: string) =>
    nodes.isMember(holder) && (holder === nodeId || isCounted(holder));
  const imports = [...records.list("job")].filter(({ operation }) => operation === "IMPORT");
  return findOnlyCopies(nodeId, {
    // The registry has an image that another holder has dropped.
    templates: [...records.list("template")].filter(({ image_dropped }) => !image_dropped),
    listReplicas: (id) => listReplicas(catalog, id).filter((one) => counts(one.node_id)),
    findBuildKey: (id) => catalog.get(CLUSTER, "artifact", id)?.value?.build_key ?? "",
    listHolders: (id) =>
      [...catalog.list("holding", { id })].flatMap(({ owner, value }) =>
        value?.complete === true && counts(owner) ? [owner] : [],
      ),
    imported: new Set(imports.map((job) => job.template_id)),
    includesRebuildable,
  });
}

/** Counts the on-demand templates whose only copy another node is going to take from this node. */
export function countHandovers(
  { catalog, records }: Pick<CopyDeps, "catalog" | "records">,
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
