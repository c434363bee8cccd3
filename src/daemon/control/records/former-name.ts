/**
 * Notices that a node without a cluster was renamed, as it is when its name comes from a host name
 * that has changed. Its replicas are facts of the former name, so its templates boot again.
 */
import type { Catalog, Log } from "../../../domain/index.ts";
import type { Nodes } from "./nodes.ts";

type Names = Pick<Nodes, "self" | "isMember" | "all">;

/** A member cannot be renamed, and a node that leaves a cluster drops the facts of the others. */
export function findFormerName(catalog: Pick<Catalog, "list">, nodes: Names): string | undefined {
  if (nodes.all().some(({ node_id }) => node_id !== nodes.self)) return undefined;
  return [...catalog.list("node")]
    .flatMap(({ owner, value }) =>
      owner === nodes.self || nodes.isMember(owner) ? [] : (value ?? []),
    )
    .sort((a, b) => (a.started_at < b.started_at ? 1 : -1))[0]?.node_id;
}

/** Call this at the start, before the node publishes its fact. */
export function logRename(catalog: Pick<Catalog, "list" | "get">, nodes: Names, log: Log): void {
  const former = findFormerName(catalog, nodes);
  const isFirstStart = catalog.get(nodes.self, "node", nodes.self)?.value === undefined;
  if (former === undefined || !isFirstStart) return;
  log.warn(
    `this node was renamed from ${former} to ${nodes.self}: its templates are booting again, and ` +
      "start no sandboxes until they are ready",
    { former_node_id: former, hint: "set node_id, so that the name outlives the host name" },
  );
}
