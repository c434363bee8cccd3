/**
 * Chooses the few members that a start with a name or under a quota asks in place of all members.
 * The choice needs no agreement: nodes that choose differently only cause more requests.
 */
import { areAllUpgraded } from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Nodes } from "../records/nodes.ts";

export interface ArbiterDeps extends NodeDeps<"members" | "isUp"> {
  readonly nodes: Pick<Nodes, "get">;
}

/** Lists the arbiter, and then its successors. Without any, a node asks all members itself. */
export type ListArbiters = () => readonly string[];

export function followArbiters({ members, nodes, isUp }: ArbiterDeps): ListArbiters {
  /** Undefined after a change of members, and while a member of 0.5.0 asks everyone itself. */
  let voters: readonly string[] | undefined;
  members.onChange(() => (voters = undefined));
  return () => {
    if (voters === undefined && members.nodes().length > 1 && areAllUpgraded(members, nodes))
      voters = members.voters()?.nodes.toSorted();
    return voters?.filter(isUp) ?? [];
  };
}
