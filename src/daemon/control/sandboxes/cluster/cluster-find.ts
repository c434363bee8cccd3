/**
 * Finds the node of a sandbox. The inventory says which nodes to ask first, and stands in for the
 * nodes that do not respond.
 */
import {
  ambiguousError,
  errorText,
  nodesOfSandboxId,
  parseReference,
  type SandboxPage,
} from "../../../../domain/index.ts";
import type { Members } from "../../../../gossip/index.ts";
import type { Inventory } from "../../inventory/inventory.ts";

export interface SandboxLocation {
  readonly sandboxId: string;
  readonly nodeId: string;
  /** The sandbox was deleted, and only its record and log are left. */
  readonly isEnded: boolean;
  /** The sandbox's node does not respond, but had the sandbox when it last reported. */
  readonly isUnreachable?: boolean;
  /** Absent if the sandbox has never moved. */
  readonly moveCount?: number | undefined;
}

export interface FoundSandbox {
  readonly location?: SandboxLocation;
  /** Those nodes without a response that may have the sandbox. */
  readonly unanswered: NonNullable<SandboxPage["unanswered"]>;
}

export interface FoundOnNode {
  readonly location?: SandboxLocation;
  /** Without a location: the nodes that may have the sandbox, as far as the asked node knows. */
  readonly candidates?: readonly string[];
}

export interface ClusterFindDeps {
  readonly members: Pick<Members, "self" | "nodes">;
  readonly inventory: Pick<Inventory, "findSandboxes">;
  /** Asks a node, this one included. */
  readonly findOn: (nodeId: string, key: string) => Promise<FoundOnNode>;
  readonly wasReported: (nodeId: string, sandboxId: string) => boolean;
}

/**
 * A sandbox that was deleted within the last day is found only if there is no other.
 * @throws AppError name_ambiguous
 */
export async function findInCluster(
  { members, inventory, findOn, wasReported }: ClusterFindDeps,
  reference: string,
): Promise<FoundSandbox> {
  const { key, nodeId: named } = parseReference(reference);
  const nodeIds = members.nodes().filter((nodeId) => named === undefined || nodeId === named);
  const known = inventory.findSandboxes(key).filter(({ node_id }) => nodeIds.includes(node_id));
  const [only, second] = known;
  if (only?.node_id === members.self && second === undefined) {
    const location = { sandboxId: only.sandbox_id, nodeId: members.self, isEnded: false };
    return { location, unanswered: [] };
  }
  const locations: SandboxLocation[] = [];
  const unanswered: { node_id: string; reason: string }[] = [];
  const candidates = new Set(known.map(({ node_id }) => node_id));
  const ask = async (nodeId: string): Promise<void> => {
    try {
      const { location: found, candidates: more = [] } = await findOn(nodeId, key);
      for (const candidate of more) candidates.add(candidate);
      const isNew = !locations.some((location) => location.nodeId === found?.nodeId);
      if (found !== undefined && isNew && nodeIds.includes(found.nodeId)) locations.push(found);
    } catch (error) {
      unanswered.push({ node_id: nodeId, reason: errorText(error) });
      const last = known.find(({ node_id }) => node_id === nodeId);
      if (last === undefined) return;
      const { sandbox_id: sandboxId, move_count: moveCount } = last;
      const moves = moveCount === undefined ? {} : { moveCount };
      locations.push({ sandboxId, nodeId, isEnded: false, isUnreachable: true, ...moves });
    }
  };
  const homes = nodesOfSandboxId(key, nodeIds);
  const likely = new Set([...candidates, ...homes]);
  await Promise.all([...likely].map(ask));
  // A deleted sandbox does not end the search: another node may have a new sandbox of that name,
  // which gossip has not reported yet.
  const isSettled = locations.some(({ isEnded }) => !isEnded || known.length === 0);
  if (!isSettled) await Promise.all(nodeIds.filter((nodeId) => !likely.has(nodeId)).map(ask));
  // A former owner reports its copy until it has learned that the move was committed.
  const isOutdated = ({ sandboxId, moveCount = 0 }: SandboxLocation): boolean =>
    locations.some(
      (location) =>
        !location.isEnded &&
        location.sandboxId === sandboxId &&
        (location.moveCount ?? 0) > moveCount,
    );
  const live = locations.filter((location) => !location.isEnded && !isOutdated(location));
  if (live.length > 1) {
    const duplicates = live.map(({ nodeId, sandboxId }) => ({
      node_id: nodeId,
      sandbox_id: sandboxId,
      created_at: known.find(({ node_id }) => node_id === nodeId)?.created_at,
    }));
    throw ambiguousError("sandbox", key, duplicates);
  }
  const location =
    live[0] ?? locations.find(({ nodeId }) => nodeId === members.self) ?? locations[0];
  // Nobody claims a generated id, and its fact may not have left the node that the id names.
  const mayHave = ({ node_id }: { node_id: string }): boolean =>
    candidates.has(node_id) || (homes.includes(node_id) && !wasReported(node_id, key));
  return { ...(location && { location }), unanswered: unanswered.filter(mayHave) };
}
