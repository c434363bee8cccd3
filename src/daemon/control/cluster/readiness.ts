/**
 * Decides whether a node with a cluster secret is ready. A rolling update stops the next node when
 * this one is ready, so a node that has started is ready only when the cluster can spare another.
 * Nothing here depends on another node's readiness, so all nodes may start together.
 */
import { majoritySize, nextVoters, type ClusterConfig } from "../../../domain/index.ts";
import type { Cluster } from "../../../gossip/index.ts";
import type { FormationState } from "./formation-state.ts";

export interface ReadinessDeps {
  readonly formation: Pick<FormationState, "waitingFor" | "hasLeft">;
  readonly cluster: {
    readonly members: Pick<Cluster["members"], "self" | "config" | "findPeer">;
    readonly liveness: Pick<Cluster["liveness"], "isUp" | "isLinkBroken">;
    readonly listVoterCandidates: Cluster["listVoterCandidates"];
    readonly transport: Pick<Cluster["transport"], "connections">;
    readonly replication: Pick<Cluster["replication"], "peers">;
    readonly registers: Pick<Cluster["registers"], "status">;
    readonly voteGate: Pick<Cluster["voteGate"], "isOpen">;
    readonly warnings: Pick<Cluster["warnings"], "list">;
  };
  /** Lists the sandboxes that were paused for the shutdown, and whose resume was not tried yet. */
  readonly listUnresumed: () => readonly string[];
}

interface ReadinessCheck {
  readonly name: string;
  readonly ok: boolean;
  readonly detail: string;
}

const toCheck = (name: string, missing: string | undefined, fine: string): ReadinessCheck => ({
  name,
  ok: missing === undefined,
  detail: missing ?? fine,
});

function findMissingMembership({ formation, cluster }: ReadinessDeps): string | undefined {
  const { members, warnings } = cluster;
  const config = members.config();
  // After it has left, an operator may found or join another cluster with it.
  if (config === undefined && formation.hasLeft) return "this node has left its cluster";
  if (config === undefined) return `waits for ${formation.waitingFor() ?? "its cluster"}`;
  const isRemoved =
    config.members[members.self] === undefined ||
    warnings.list().some(({ code }) => code === "node_removed");
  return isRemoved ? "this node was removed from its cluster" : undefined;
}

/**
 * A node that has just started assumes that all members are up, so only a connection shows that a
 * member can be reached.
 */
function createIsReached({ members, liveness, transport }: ReadinessDeps["cluster"]) {
  const connected = new Set<string | undefined>(transport.connections());
  return (nodeId: string): boolean =>
    nodeId === members.self || (liveness.isUp(nodeId) && connected.has(members.findPeer(nodeId)));
}

/** A majority of the voters has every change that was acknowledged. */
function findMissingChanges(cluster: ReadinessDeps["cluster"], { voters }: ClusterConfig) {
  const isReached = createIsReached(cluster);
  const unreached = voters.nodes.filter((nodeId) => !isReached(nodeId));
  if (voters.nodes.length - unreached.length < majoritySize(voters.nodes.length))
    return `waits for a quorum: no connection to ${unreached.join(", ")}`;
  const uncompared = cluster.replication
    .peers()
    .filter(({ nodeId, comparedAt }) => comparedAt === 0 && voters.nodes.includes(nodeId))
    .map(({ nodeId }) => nodeId)
    .filter((nodeId) => cluster.liveness.isUp(nodeId) && !cluster.liveness.isLinkBroken(nodeId));
  return uncompared.length === 0 ? undefined : `fetches the changes of ${uncompared.join(", ")}`;
}

/** Names a coming change of the voters, before which the cluster can spare fewer nodes. */
function findPendingChange(cluster: ReadinessDeps["cluster"], config: ClusterConfig) {
  const { members, liveness } = cluster;
  const { nodes } = config.voters;
  const candidates = cluster
    .listVoterCandidates(config)
    .map((candidate) => ({ ...candidate, isLost: !liveness.isUp(candidate.nodeId) }));
  // Only a node that is not drained changes the voters.
  if (!candidates.some(({ isUp, isDrained }) => isUp && !isDrained)) return undefined;
  // Voters change one at a time, so this node's turn may come after another node's.
  let settled: readonly string[] = nodes;
  for (let step = 0; step < 2 * candidates.length; step++) {
    const next = nextVoters(candidates, settled);
    if (next === undefined) break;
    settled = next;
  }
  const dead = nodes.filter((nodeId) => !liveness.isUp(nodeId) && !settled.includes(nodeId));
  if (dead.length > 0) return `waits for the replacement of dead voters: ${dead.join(", ")}`;
  const isChosen = settled.includes(members.self) && !nodes.includes(members.self);
  return isChosen ? "is about to become a voter" : undefined;
}

function findMissingVote(cluster: ReadinessDeps["cluster"], { voters }: ClusterConfig) {
  const { members, registers, voteGate, warnings } = cluster;
  if (!voters.nodes.includes(members.self)) return undefined;
  const restored = warnings
    .list()
    .find(({ code, node_id }) => code === "voter_restored" && node_id === members.self);
  if (restored !== undefined) return restored.detail;
  const { number, active } = registers.status();
  if (number < voters.number || !active) return "does not vote yet: it reads the voters' state";
  return voteGate.isOpen ? undefined : "does not vote yet: the members have not confirmed it";
}

function describeUnresumed(ids: readonly string[]): string | undefined {
  if (ids.length === 0) return undefined;
  const more = ids.length === 1 ? "" : ` and ${ids.length - 1} more`;
  return `resumes ${ids[0] ?? ""}${more} after the shutdown`;
}

/** Returns a function that lists the checks. It reads only what is in memory. */
export function createReadiness(deps: ReadinessDeps): () => ReadinessCheck[] {
  const { cluster } = deps;
  /** Sandboxes work without a quorum, so a node that was ready stays so while it is a member. */
  let wasReady = false;
  return () => {
    const config = cluster.members.config();
    const outside = findMissingMembership(deps);
    const missing =
      outside !== undefined || wasReady || config === undefined
        ? outside
        : (findMissingChanges(cluster, config) ??
          findPendingChange(cluster, config) ??
          findMissingVote(cluster, config));
    const unresumed = wasReady ? undefined : describeUnresumed(deps.listUnresumed());
    wasReady ||= missing === undefined && unresumed === undefined;
    return [
      toCheck("cluster", missing, "a member that has caught up"),
      toCheck("sandboxes", unresumed, "none waits for its resume"),
    ];
  };
}
