/** Finds the nodes that take over from a leaving node. */
import {
  AppError,
  candidateOrder,
  errorText,
  isWritable,
  type NodeFact,
} from "../../../../domain/index.ts";
import type { Nodes } from "../../records/nodes.ts";

type Deps = { readonly nodes: Pick<Nodes, "self" | "all"> };

/** Nodes that are tried for one item, beyond those that should get it. */
const MAX_SPARES = 3;

/** Lists the other members that are not drained, also those that are down. */
export const listStaying = ({ nodes }: Deps): NodeFact[] =>
  nodes.all().filter(({ node_id, drained }) => node_id !== nodes.self && !drained);

export const listSuccessors = (deps: Deps): NodeFact[] =>
  listStaying(deps).filter(({ healthy }) => healthy);

interface Choice {
  /** Nodes that are tried first. */
  readonly preferred?: readonly string[];
  readonly excluded?: readonly string[];
  /** How many nodes should get the item, if there are that many. Default: 1. */
  readonly copies?: number;
}

/**
 * Gives an item to the first successor that takes it.
 * @param label names the item in the error, and spreads different items over the nodes
 * @throws AppError peer_unreachable with the reason of each node
 */
export async function giveToSuccessor(
  deps: Deps,
  label: string,
  send: (nodeId: string) => Promise<unknown>,
  { preferred = [], excluded = [], copies = 1 }: Choice = {},
): Promise<void> {
  const failures: string[] = [];
  const able = listSuccessors(deps).flatMap(({ node_id, storage }) => {
    if (excluded.includes(node_id)) return [];
    if (!isWritable(storage.mode)) failures.push(`${node_id} has no disk space`);
    else return node_id;
    return [];
  });
  const rank = (nodeId: string): number => Number(!preferred.includes(nodeId));
  const ordered = candidateOrder(label, able).sort((a, b) => rank(a) - rank(b));
  let taken = 0;
  for (const nodeId of ordered.slice(0, copies + MAX_SPARES)) {
    try {
      await send(nodeId);
      if (++taken === copies) return;
    } catch (error) {
      failures.unshift(`${nodeId}: ${errorText(error)}`);
    }
  }
  if (taken > 0) return;
  const why = failures.slice(0, MAX_SPARES).join("; ") || "no other node is up and not drained";
  throw new AppError("peer_unreachable", `cannot hand over ${label}: ${why}`);
}
