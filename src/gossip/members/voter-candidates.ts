/** Describes the members for the choice of voters, from what this node knows or has just probed. */
import { LIMITS, type ClusterConfig, type VoterCandidate } from "../../domain/index.ts";
import type { Deps, Liveness, PeerId } from "../ports/ports.ts";
import type { Downtimes, Reachability } from "./liveness.ts";

type ListCandidates = (config: ClusterConfig) => VoterCandidate[];

export interface VoterCandidates {
  /** Takes a connected member for up. That is enough to see whether a change is due. */
  readonly list: ListCandidates;
  /**
   * Probes the members, and takes only those for up that respond. Every change needs this, because
   * a member that has just died still counts as alive for some seconds.
   */
  readonly probe: () => Promise<ListCandidates>;
}

interface VoterCandidateDeps extends Pick<Deps, "members" | "catalog" | "transport"> {
  readonly liveness: Pick<Liveness, "isUp" | "isLinkBroken"> & Downtimes & Reachability;
  /** Lists the voters that have forgotten their promises, and do not vote yet. */
  readonly listRestored: () => readonly string[];
}

export function createVoterCandidates(deps: VoterCandidateDeps): VoterCandidates {
  const { members, catalog, transport, liveness } = deps;

  const list = (config: ClusterConfig, reached: ReadonlySet<PeerId | undefined>) => {
    const links = liveness.listBrokenLinks();
    const restored = deps.listRestored();
    return Object.values(config.members).map(({ node_id: nodeId, peer_id, drained }) => {
      const isSelf = nodeId === members.self;
      const fact = catalog.get(nodeId, "node", nodeId)?.value;
      // A member without a fact may never have learned of its admission.
      const canVote = config.voters.nodes.includes(nodeId)
        ? !restored.includes(nodeId)
        : (isSelf || fact !== undefined) && config.members[nodeId]?.suspended_at === undefined;
      return {
        nodeId,
        isUp: canVote && (isSelf || (liveness.isUp(nodeId) && reached.has(peer_id))),
        isLost:
          members.findPeer(nodeId) === peer_id &&
          liveness.downMs(nodeId) >= LIMITS.voterReplacedAfterMs,
        isDrained: drained,
        unreachable: links.flatMap(({ nodes: [a, b] }) =>
          a === nodeId ? b : b === nodeId ? a : [],
        ),
      };
    });
  };

  const findResponding = async (nodeId: string): Promise<PeerId | undefined> => {
    const peer = members.findPeer(nodeId);
    return liveness.isUp(nodeId) && (await liveness.responds(nodeId)) ? peer : undefined;
  };

  return {
    list(config) {
      const indirect = members.others().filter((nodeId) => liveness.isLinkBroken(nodeId));
      const peers = indirect.map((nodeId) => members.findPeer(nodeId));
      return list(config, new Set([...transport.connections(), ...peers]));
    },
    async probe() {
      const responding = new Set(await Promise.all(members.others().map(findResponding)));
      return (config) => list(config, responding);
    },
  };
}
