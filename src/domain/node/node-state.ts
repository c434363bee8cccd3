/** The one word for a node's or a member's state, in commands and on the page. */
import type { MemberView } from "../cluster/cluster.ts";
import type { NodeFact } from "./node-fact.ts";

/** A node is unhealthy while it does not respond, which matters more than its drain. */
export const nodeState = ({ healthy, drained }: Pick<NodeFact, "healthy" | "drained">) =>
  !healthy ? "UNHEALTHY" : drained ? "DRAINED" : "HEALTHY";

export function memberState({ liveness, drained, warm }: MemberView): string {
  if (liveness !== "alive") return liveness.toUpperCase();
  return drained ? "DRAINED" : warm ? "ALIVE" : "WARMING";
}
