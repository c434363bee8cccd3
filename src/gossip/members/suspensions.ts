/**
 * Suspends a member that has been down for as long as a tombstone is kept, so that tombstones can be
 * purged without it. The member keeps its name and its facts, but has no vote, and is refused like a
 * node that was removed for its absence. It returns in the same way: with an emptied catalog.
 */
import {
  AppError,
  CONFIG_ID,
  LIMITS,
  errorText,
  timestampNow,
  untilTick,
  type ClusterConfig,
  type Member,
} from "../../domain/index.ts";
import type { Deps, Liveness, PeerId, Registers } from "../ports/ports.ts";
import { removeVoter } from "./admit.ts";
import type { Downtimes } from "./liveness.ts";
import type { VoterCandidates } from "./voter-candidates.ts";

const ROUND_MS = 15_000;
/** A restart of the daemon takes less, and so costs no change of the configuration. */
const MIN_DOWN_MS = 30_000;

interface SuspensionDeps extends Deps {
  readonly registers: Pick<Registers, "update">;
  readonly liveness: Pick<Liveness, "isUp"> & Downtimes;
  readonly voterCandidates: Pick<VoterCandidates, "probe">;
}

const withMember = (config: ClusterConfig, member: Member): ClusterConfig => ({
  ...config,
  members: { ...config.members, [member.node_id]: member },
});

const asPresent = ({ down_since: _since, suspended_at: _at, ...member }: Member): Member => member;

export const findSuspended = (
  config: ClusterConfig | undefined,
  peer: PeerId,
): Member | undefined =>
  Object.values(config?.members ?? {}).find(
    (member) => member.suspended_at !== undefined && member.peer_id === peer,
  );

/** Call this for a member that has emptied its catalog. @throws AppError no_quorum */
export function endSuspension(
  config: ClusterConfig,
  member: Member,
  addresses: readonly string[],
): ClusterConfig {
  // It has forgotten its promises, so it must not come back as a voter.
  if (config.voters.nodes.includes(member.node_id))
    throw new AppError(
      "no_quorum",
      `${member.node_id} can return when it no longer counts as a voter`,
    );
  return withMember(config, { ...asPresent(member), addresses: [...addresses] });
}

/**
 * Returns the configuration with which a suspended member restarts. The member finds itself removed
 * there, which makes it empty its catalog. Any real version replaces this one.
 */
export function toProvisionalConfig(config: ClusterConfig) {
  const members = Object.entries(config.members).filter(
    ([, member]) => member.suspended_at === undefined,
  );
  return { version: 1, config: { ...config, members: Object.fromEntries(members) } };
}

export function createSuspensions(deps: SuspensionDeps): { start(): void; stop(): void } {
  const { members, liveness, transport, registers, clock, log } = deps;
  let timer: { cancel(): void } | undefined;
  let isStopped = false;

  /** The record has the start of the outage, because no other host need live for a whole day. */
  const planChange = (member: Member, { voters }: ClusterConfig): Member | undefined => {
    const { node_id, peer_id, down_since, suspended_at } = member;
    if (suspended_at !== undefined) return voters.nodes.includes(node_id) ? member : undefined;
    // A member may count as up although this node has never heard it.
    const isPresent =
      node_id === members.self ||
      (liveness.isUp(node_id) && transport.connections().includes(peer_id));
    if (isPresent) return down_since === undefined ? undefined : asPresent(member);
    if (members.findPeer(node_id) !== peer_id || liveness.downMs(node_id) < MIN_DOWN_MS)
      return undefined;
    if (down_since === undefined) return { ...member, down_since: timestampNow(clock) };
    const isDue = clock.now() - Date.parse(down_since) >= LIMITS.tombstoneAgeMs;
    return isDue ? { ...member, suspended_at: timestampNow(clock) } : undefined;
  };

  const change = async (nodeId: string, suspends: boolean): Promise<void> => {
    const listCandidates = suspends ? await deps.voterCandidates.probe() : undefined;
    const entry = await registers.update("cluster", CONFIG_ID, (config) => {
      const member = config?.members[nodeId];
      const next = config && member && planChange(member, config);
      if (config === undefined || next === undefined) return undefined;
      if (next.suspended_at === undefined) return withMember(config, next);
      return (
        listCandidates && withMember(removeVoter(config, listCandidates(config), nodeId), next)
      );
    });
    if (entry?.value?.members[nodeId]?.suspended_at !== undefined)
      log.warn("a member that has been down for a day was suspended", { node: nodeId });
  };

  const round = async (): Promise<void> => {
    const config = members.config();
    if (config === undefined) return;
    const up = members.nodes().filter((nodeId) => liveness.isUp(nodeId));
    const isInCharge = up[0] === members.self;
    for (const member of Object.values(config.members)) {
      const next =
        isInCharge || member.node_id === members.self ? planChange(member, config) : undefined;
      if (next !== undefined && !isStopped)
        await change(member.node_id, next.suspended_at !== undefined);
    }
  };

  const start = (): void => {
    if (isStopped) return;
    timer = clock.after(untilTick(clock, ROUND_MS), () => {
      void round()
        .catch((error: unknown) =>
          log.debug("an outage could not be recorded yet", { reason: errorText(error) }),
        )
        .finally(start);
    });
  };
  return {
    start,
    stop() {
      isStopped = true;
      timer?.cancel();
    },
  };
}
