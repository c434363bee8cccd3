/**
 * Finds the lasting reasons why a sandbox does not allow an action, whatever its state. Pages have
 * no link to such an action, and its form shows the reason instead of a button.
 */
import {
  capabilityAction,
  nodeCapabilities,
  type DriverCapability,
  type NodeFact,
  type SandboxInfo,
} from "../../domain/index.ts";

/** By the last part of the action's address. */
const CAPABILITIES: Readonly<Partial<Record<string, DriverCapability>>> = {
  pause: "pause",
  start: "restart",
  resize: "resize",
  move: "move",
  fork: "fork",
  snapshot: "snapshot",
};

/** A node whose fact has not arrived counts as capable, and checks for itself. */
export function findObstacle(
  action: string,
  box: SandboxInfo,
  nodes: readonly NodeFact[],
): string | undefined {
  const capability = CAPABILITIES[action];
  const node = nodes.find(({ node_id }) => node_id === box.node_id);
  if (capability !== undefined && node !== undefined && !nodeCapabilities(node)[capability]) {
    return `The driver ${node.driver} of ${node.node_id} cannot ${capabilityAction(capability)}.`;
  }
  if ((action === "fork" || action === "snapshot") && (box.volumes ?? []).length > 0) {
    return `A sandbox with volumes allows no ${action}s.`;
  }
  if (action !== "move") return undefined;
  if (box.delete_when === "detached") return "It ends with its client's connection.";
  return nodes.some(({ node_id }) => node_id !== box.node_id)
    ? undefined
    : "There is no other node.";
}
