/**
 * Maintains the cluster, on one node at a time: chooses and replaces voters, and deletes tokens,
 * reports, sessions and leaderships that are no longer of use. Leadership is claimed only when
 * there is work.
 */
import {
  CLUSTER_MAINTENANCE,
  CONFIG_ID,
  changeVoters,
  errorText,
  keptLosses,
  nextVoters,
  untilTick,
  type ClusterConfig,
  type VoterCandidate,
} from "../domain/index.ts";
import { keptTokens } from "./members/admit.ts";
import type { Downtimes } from "./members/liveness.ts";
import type { VoterCandidates } from "./members/voter-candidates.ts";
import { Leftovers } from "./leaders/leftovers.ts";
import type { Elections, Leadership, Liveness, Deps, Registers } from "./ports/ports.ts";

export interface MaintenanceDeps extends Deps {
  readonly registers: Registers;
  readonly elections: Elections;
  readonly liveness: Liveness & Downtimes;
  readonly voterCandidates: VoterCandidates;
}

const ROUND_MS = 5_000;
/** Delay after a change of the members or their health. */
const SETTLE_MS = 300;

export function createMaintenance(deps: MaintenanceDeps): { start(): void; stop(): void } {
  const { catalog, members, liveness, elections, registers, voterCandidates, clock, log } = deps;
  const leftovers = new Leftovers(deps);
  const off: (() => void)[] = [];
  let timer: { cancel(): void } | undefined;
  let stopped = false;
  let isWorking = false;
  /** Members whose fact has not arrived, so that they cannot become voters yet. */
  let awaited = new Set<string>();

  /** Returns the next configuration, or undefined if nothing has to change. */
  const next = (
    config: ClusterConfig,
    candidates: readonly VoterCandidate[] = voterCandidates.list(config),
  ): ClusterConfig | undefined => {
    const nodes = nextVoters(candidates, config.voters.nodes);
    const tokens = keptTokens(config.tokens, clock.now());
    const losses = config.losses && keptLosses(config.losses, clock.now());
    const isSame =
      Object.keys(tokens).length === Object.keys(config.tokens).length &&
      losses?.length === config.losses?.length;
    if (nodes === undefined && isSame) return undefined;
    const tidied = { ...config, tokens, ...(losses && { losses }) };
    return nodes === undefined ? tidied : changeVoters(tidied, candidates, nodes);
  };

  /** Has the voters probe a lost voter too, which is alive again here if any of them reaches it. */
  const probeMembers = async (config: ClusterConfig) => {
    const checks = voterCandidates
      .list(config)
      .filter(({ nodeId, isLost }) => isLost && config.voters.nodes.includes(nodeId))
      .map(({ nodeId }) => liveness.findWitnesses(nodeId, 0));
    await Promise.all(checks);
    return voterCandidates.probe();
  };

  const work = async (leadership: Leadership): Promise<void> => {
    for (let turn = 0; turn < 8 && leadership.isValid() && !stopped; turn++) {
      const before = members.config();
      if (before === undefined || next(before) === undefined) return;
      const listCandidates = await probeMembers(before);
      if (stopped || next(before, listCandidates(before)) === undefined) return;
      // Only a majority of active voters can accept it, so the previous change is complete then.
      await registers.update("cluster", CONFIG_ID, (current) =>
        current === undefined || !leadership.isValid()
          ? undefined
          : next(current, listCandidates(current)),
      );
    }
  };

  const round = async (): Promise<void> => {
    const config = members.config();
    awaited = new Set(members.others().filter((id) => !catalog.get(id, "node", id)?.value));
    const isSettled = config === undefined || next(config) === undefined;
    if (isWorking || stopped || (isSettled && !leftovers.isAny())) return;
    isWorking = true;
    try {
      const leadership = await elections.acquire(CLUSTER_MAINTENANCE);
      if (leadership === undefined) return;
      await work(leadership);
      await leftovers.drop();
      await elections.release(CLUSTER_MAINTENANCE);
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
      off.push(liveness.onChange(() => plan(SETTLE_MS)));
      off.push(
        catalog.subscribe(({ kind, owner }) => {
          if (kind === "node" && awaited.delete(owner)) plan(SETTLE_MS);
        }),
      );
      off.push(
        elections.onOpportunity((templateId) => {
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
