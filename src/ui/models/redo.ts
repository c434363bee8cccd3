/** The nodes that a form offers. */
import type { NodeFact } from "../../domain/index.ts";
import { nodeStatus, type Status } from "../frame/status.ts";

export { shortList } from "../frame/format.ts";

export interface NodeChoice {
  readonly nodeId: string;
  readonly state: Status;
  /** False for unhealthy and drained nodes, which create no replicas. */
  readonly isOpen: boolean;
  readonly isTicked: boolean;
}

export const nodeChoices = (
  nodes: readonly NodeFact[],
  ticked: readonly string[],
): readonly NodeChoice[] =>
  [...nodes]
    .sort((a, b) => (a.node_id < b.node_id ? -1 : 1))
    .map((node) => ({
      nodeId: node.node_id,
      state: nodeStatus(node),
      isOpen: node.healthy && !node.drained,
      isTicked: ticked.includes(node.node_id),
    }));
