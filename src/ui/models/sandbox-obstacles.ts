/**
 * Finds the reasons why an action on a sandbox must fail, besides its status. Pages have
 * no link to such an action, and its form shows the reason instead of a button.
 */
import {
  type DriverCapability,
  type NodeFact,
  type SandboxInfo,
  capabilityAction,
  findMoveObstacle,
  getArchitecture,
  listVolumeNames,
  nodeCapabilities,
} from "../../domain/index.ts";

/** By the last part of the action's address. */
const CAPABILITIES: Readonly<Partial<Record<string, DriverCapability>>> = {
  pause: "pause",
  start: "restart",
  resize: "resize",
  move: "move",
  fork: "fork",
  snapshot: "snapshot",
  shell: "guestAccess",
  files: "guestAccess",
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
  if ((action === "fork" || action === "snapshot") && listVolumeNames(box).length > 0) {
    return `A sandbox with volumes allows no ${action}s.`;
  }
  if (capability !== undefined && box.unreachable === true)
    return `Its node ${box.node_id} is down.`;
  if (capability === "guestAccess") {
    const isOpen =
      box.status === "RUNNING" ||
      (box.status === "PAUSED"
        ? box.auto_resume === true
        : box.status === "STOPPED" && action === "files");
    return isOpen ? undefined : "It does not run.";
  }
  if (action === "resize" && box.max_cpu_count === 1 && box.max_memory_mib === box.memory_mib)
    return "It can have no other size: start a sandbox with --max-cpus or --max-memory.";
  if (action !== "move") return undefined;
  if (box.delete_when === "detached") return "It ends with its client's connection.";
  const needs = {
    driver: node?.driver,
    architecture: getArchitecture(box),
    hasVolumes: listVolumeNames(box).length > 0,
    labels: {},
    scope: [],
  };
  const obstacles = nodes
    .filter(({ node_id }) => node_id !== box.node_id)
    .map((other) => findMoveObstacle(other, needs));
  if (obstacles.length === 0) return "There is no other node.";
  return obstacles.includes(undefined)
    ? undefined
    : `No node can take it: ${obstacles[0]?.message}.`;
}
