/**
 * Removes a member without an operator, once it is known to be down: a majority of the voters has
 * not heard of it for some time, and none reaches it now. The member loses its vote and its
 * membership in one change of the configuration, so nothing is ever left half done.
 */
import {
  AppError,
  CLUSTER,
  CONFIG_ID,
  majoritySize,
  timestampNow,
  type ClusterConfig,
  type Member,
} from "../../domain/index.ts";
import type { Deps, Liveness, Registers } from "../ports/ports.ts";
import { removeMember, removeVoter, type Removal } from "./admit.ts";
import type { Downtimes } from "./liveness.ts";
import type { VoterCandidates } from "./voter-candidates.ts";

/** Longer than a member needs to hear that it is taken for dead, and to refute that. */
const MIN_DOWN_MS = 5_000;

export interface DownMemberDeps extends Pick<Deps, "members" | "catalog" | "clock" | "log"> {
  readonly registers: Pick<Registers, "update">;
  readonly liveness: Pick<Liveness, "isUp"> & Downtimes;
  readonly voterCandidates: Pick<VoterCandidates, "probe">;
  readonly sessionTermMs: number;
}

/**
 * Does nothing if no member has that name.
 * @param prepare called when the member is known to be down; if it throws, the member stays
 * @throws AppError node_name_taken while the member is not known to be down; no_quorum
 */
export type RemoveDownMember = (
  nodeId: string,
  prepare?: (member: Member) => Promise<Removal>,
) => Promise<void>;

const taken = (nodeId: string, why: string): AppError =>
  new AppError("node_name_taken", `the node name ${nodeId} is taken: ${why}`);

const listPeers = ({ members }: ClusterConfig): string =>
  Object.values(members)
    .map(({ peer_id }) => peer_id)
    .sort()
    .join();

export function createRemoveDownMember(deps: DownMemberDeps): RemoveDownMember {
  const { members, catalog, clock, log, registers, liveness } = deps;

  const assertMajority = ({ voters: { nodes } }: ClusterConfig): void => {
    const up = nodes.filter((voter) => liveness.isUp(voter));
    if (up.length >= majoritySize(nodes.length)) return;
    throw new AppError(
      "no_quorum",
      `only ${up.length} of the ${nodes.length} voters (${nodes.join(", ")}) can be reached, so ` +
        "no member can be replaced; if the others are gone for good, run `templatecenter cluster " +
        `leave --force\` and then \`templatecenter cluster token\` on ${members.self}`,
    );
  };

  const assertDown = async (config: ClusterConfig, nodeId: string): Promise<void> => {
    if (liveness.isUp(nodeId)) throw taken(nodeId, "that member is up, or has only just gone down");
    assertMajority(config);
    // A new member takes over the leaderships of its name at once, so those must have run out.
    const termMs = catalog.get(CLUSTER, "session", nodeId)?.value?.term_ms ?? 0;
    const neededMs = Math.max(MIN_DOWN_MS, deps.sessionTermMs, termMs);
    const witnesses =
      liveness.downMs(nodeId) < neededMs ? [] : await liveness.findWitnesses(nodeId, neededMs);
    if (witnesses.length >= majoritySize(config.voters.nodes.length)) return;
    const seconds = Math.ceil(neededMs / 1_000);
    throw taken(nodeId, `most voters have not yet seen that member down for ${seconds} s`);
  };

  return async (nodeId, prepare) => {
    const seen = members.config();
    const former = seen?.members[nodeId];
    if (seen === undefined || former === undefined) return;
    await assertDown(seen, nodeId);
    const listCandidates = await deps.voterCandidates.probe();
    const removal = (await prepare?.(former)) ?? { at: timestampNow(clock) };
    const entry = await registers.update("cluster", CONFIG_ID, (config) => {
      // A late or repeated request must not remove the next member of that name.
      const { peer_id, joined_at } = config?.members[nodeId] ?? {};
      if (!config || peer_id !== former.peer_id || joined_at !== former.joined_at) return undefined;
      if (liveness.isUp(nodeId)) throw taken(nodeId, "that member is up again");
      // Two members that are removed at once must not count on each other's copies.
      if (listPeers(config) !== listPeers(seen)) throw taken(nodeId, "the members have changed");
      return removeMember(removeVoter(config, listCandidates(config), nodeId), nodeId, removal);
    });
    if (entry?.value?.removed[former.peer_id]?.at !== removal.at) return;
    log.warn("a member that is down was removed", { node: nodeId, peer: former.peer_id });
  };
}
