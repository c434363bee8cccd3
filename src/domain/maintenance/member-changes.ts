/** When a member can be removed or emptied, for the daemon and for the page's buttons. */
import { AppError } from "../base/errors.ts";
import { assertNodeCapability } from "../guest/driver/capabilities.ts";
import type { NodeFact } from "../node/node-fact.ts";

/** @param self the node that serves the request @throws AppError invalid_request */
export function assertNotSelf(nodeId: string, self: string): void {
  if (nodeId !== self) return;
  throw new AppError("invalid_request", `${nodeId} is this node: let it leave instead`);
}

/**
 * Passes for a node whose fact has not arrived: that node checks for itself.
 * @throws AppError peer_unreachable, driver_unsupported
 */
export function assertCanEvacuate(node: NodeFact | undefined): void {
  if (node?.healthy === false) {
    const hint = "start its daemon first, or drain the node without moving anything";
    const text = `${node.node_id} does not respond, so it cannot move anything away`;
    throw new AppError("peer_unreachable", text, { meta: { hint } });
  }
  assertNodeCapability(node, "move");
}
