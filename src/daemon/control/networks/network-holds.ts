/** Stops the packets of networks on their nodes, for as long as a fork takes. */
import type { NodeDeps } from "../deps/node-deps.ts";
import type { NetworkMembers } from "./network-members.ts";

/** A hold ends after this time if no node renews or releases it. */
const HOLD_MS = 30_000;

export interface HoldDeps extends NodeDeps<"clock" | "isUp"> {
  readonly networkMembers: Pick<NetworkMembers, "rpc">;
}

interface Hold {
  readonly id: string;
  readonly nodeIds: readonly string[];
  readonly networkIds: readonly string[];
}

const send = ({ networkMembers }: HoldDeps, { id, nodeIds, networkIds }: Hold, ms: number) =>
  Promise.all(
    [...new Set(nodeIds)].map((nodeId) =>
      networkMembers.rpc.call(nodeId, "hold", { hold_id: id, network_ids: networkIds, ms }),
    ),
  );

/** @returns whether every node still had the hold */
const renew = (deps: HoldDeps, hold: Hold, ms: number): Promise<boolean> =>
  send(deps, hold, ms).then(
    (all) => all.every(({ was_held }) => was_held),
    () => false,
  );

/** For the hold of a node that has died. Never rejects. */
export async function releaseHold(deps: HoldDeps, id: string, nodeIds: readonly string[]) {
  await renew(deps, { id, nodeIds: nodeIds.filter(deps.isUp), networkIds: [] }, 0);
}

/**
 * @returns the work's result, and whether the hold had no gap
 * @throws AppError peer_unreachable
 */
export async function whileHeld<T>(deps: HoldDeps, hold: Hold, work: () => Promise<T>) {
  await send(deps, hold, HOLD_MS).catch(async (error: unknown) => {
    await renew(deps, hold, 0);
    throw error;
  });
  const ended = new AbortController();
  const keep = async (): Promise<boolean> => {
    for (let isWhole = true; ; isWhole = (await renew(deps, hold, HOLD_MS)) && isWhole) {
      await deps.clock.sleep(HOLD_MS / 6, { signal: ended.signal }).catch(() => undefined);
      if (ended.signal.aborted) return (await renew(deps, hold, 0)) && isWhole;
    }
  };
  const kept = keep();
  const result = await work().finally(() => ended.abort());
  return { result, wasHeld: await kept };
}
