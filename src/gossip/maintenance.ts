/**
 * Maintains the cluster, on one node at a time: chooses and replaces voters, and deletes tokens,
 * reports, sessions and leaderships that are no longer of use. Leadership is claimed only when
 * there is work.
 */
import {
  CLUSTER_MAINTENANCE,
  CONFIG_ID,
  LIMITS,
  errorText,
  keptLosses,
  nextVoters,
  untilTick,
  type ClusterConfig,
  type VoterCandidate,
} from "../domain/index.ts";
import { keptTokens } from "./members/admit.ts";
import { Leftovers } from "./leaders/leftovers.ts";
import type { Leadership, Lease, Liveness, Deps, Registers } from "./ports/ports.ts";

export interface MaintenanceDeps extends Deps {
  readonly registers: Registers;
  readonly leadership: Leadership;
  readonly liveness: Liveness;
}

const ROUND_MS = 5_000;
/** Delay after a change of the members or their health. */
const SETTLE_MS = 300;

export function createMaintenance(deps: MaintenanceDeps): { start(): void; stop(): void } {
  const { catalog, members, liveness, leadership, registers, clock, log } = deps;
  const leftovers = new Leftovers(deps);
  const off: (() => void)[] = [];
  let timer: { cancel(): void } | undefined;
  /**
   * Times by this node's monotonic clock, because a jump of the wall clock must not cost a voter
   * its vote.
   */
  const deadAt = new Map<string, number>();
  /** Admitted members that have not been heard yet. */
  const awaited = new Set<string>();
  let stopped = false;
  let isWorking = false;

  /**
   * Reports whether the member has published its fact. A member that never learned of its admission
   * would be a voter that nobody can reach, and with two voters both are needed to remove one.
   */
  const hasArrived = (nodeId: string): boolean => {
    const isThere =
      nodeId === members.self || catalog.get(nodeId, "node", nodeId)?.value !== undefined;
    if (!isThere) awaited.add(nodeId);
    return isThere;
  };

  /** After a start all members count as alive, and a dead one as a voter may cost the quorum. */
  const isConnected = (nodeId: string): boolean =>
    nodeId === members.self ||
    deps.transport.connections().includes(members.findPeer(nodeId) ?? "");

  const candidates = (config: ClusterConfig): VoterCandidate[] =>
    Object.values(config.members).map(({ node_id: nodeId, drained }) => ({
      nodeId,
      isUp: hasArrived(nodeId) && liveness.isUp(nodeId) && isConnected(nodeId),
      isLost:
        liveness.getState(nodeId) === "dead" &&
        clock.monotonic() - (deadAt.get(nodeId) ?? Infinity) > LIMITS.voterReplacedAfterMs,
      isDrained: drained,
    }));

  /** Returns the next configuration, or undefined if nothing has to change. */
  const next = (config: ClusterConfig): ClusterConfig | undefined => {
    const nodes = nextVoters(candidates(config), config.voters.nodes);
    const tokens = keptTokens(config.tokens, clock.now());
    const losses = config.losses && keptLosses(config.losses, clock.now());
    const isSame =
      Object.keys(tokens).length === Object.keys(config.tokens).length &&
      losses?.length === config.losses?.length;
    if (nodes === undefined && isSame) return undefined;
    const { number, nodes: previous } = config.voters;
    return {
      ...config,
      tokens,
      ...(losses && { losses }),
      voters:
        nodes === undefined ? config.voters : { number: number + 1, nodes: [...nodes], previous },
    };
  };

  const work = async (lease: Lease): Promise<void> => {
    for (let turn = 0; turn < 8 && lease.isValid() && !stopped; turn++) {
      const before = members.config();
      if (before === undefined || next(before) === undefined) return;
      // Only a majority of active voters can accept it, so the previous change is complete then.
      await registers.update("cluster", CONFIG_ID, (current) =>
        current === undefined || !lease.isValid() ? undefined : next(current),
      );
    }
  };

  const round = async (): Promise<void> => {
    const config = members.config();
    const isSettled = config === undefined || next(config) === undefined;
    if (isWorking || stopped || (isSettled && !leftovers.isAny())) return;
    isWorking = true;
    try {
      const lease = await leadership.acquire(CLUSTER_MAINTENANCE);
      if (lease === undefined) return;
      await work(lease);
      await leftovers.drop();
      await leadership.release(CLUSTER_MAINTENANCE);
    } catch (error) {
      log.debug("cluster maintenance has to wait", { reason: errorText(error) });
    } finally {
      isWorking = false;
    }
  };

  const plan = (milliseconds: number): void => {
    timer?.cancel();
    if (stopped) return;
    timer = clock.after(milliseconds, () => {
      void round();
      plan(untilTick(clock, ROUND_MS));
    });
  };

  return {
    start() {
      off.push(members.onChange(() => plan(SETTLE_MS)));
      off.push(
        liveness.onChange((nodeId, state) => {
          if (state === "dead") deadAt.set(nodeId, clock.monotonic());
          else deadAt.delete(nodeId);
          plan(SETTLE_MS);
        }),
      );
      off.push(
        catalog.subscribe(({ kind, owner }) => {
          if (kind === "node" && awaited.delete(owner)) plan(SETTLE_MS);
        }),
      );
      off.push(
        leadership.onOpportunity((templateId) => {
          if (templateId === CLUSTER_MAINTENANCE) plan(0);
        }),
      );
      plan(SETTLE_MS);
    },
    stop() {
      stopped = true;
      timer?.cancel();
      for (const unsubscribe of off) unsubscribe();
    },
  };
}
