/** Finds the node to which a drain sends sandboxes and volumes that belong together. */
import { findCommonestNode, qualifiedName } from "../../../../domain/index.ts";
import type { MovesDeps } from "./deps.ts";

/** Returns the open node with most of the volumes, or else with most of their sandboxes. */
export function findGroupNode(
  { nodes, inventory }: Pick<MovesDeps, "nodes" | "inventory">,
  keys: readonly string[],
): string | undefined {
  if (keys.length === 0) return undefined;
  const open = nodes
    .all()
    .flatMap(({ node_id, healthy, drained }) =>
      healthy && !drained && node_id !== nodes.self ? node_id : [],
    );
  const volumes = keys
    .flatMap((key) => inventory.findVolumes(key))
    .filter(({ node_id }) => open.includes(node_id));
  const listSandboxes = () =>
    open
      .flatMap((nodeId) => inventory.sandboxes(nodeId))
      .filter(({ project, needed_volumes = [] }) =>
        needed_volumes.some(({ name }) => keys.includes(qualifiedName(project, name))),
      );
  return findCommonestNode(
    (volumes.length > 0 ? volumes : listSandboxes()).map(({ node_id }) => node_id),
  );
}
