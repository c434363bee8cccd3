/**
 * Fetches what the other members know now. A node acknowledges a change before gossip has spread
 * it, so the next request of the same client may arrive at another node before the change does.
 */
import { type Clock, type ErrorCode, isAppError, withTimeLimit } from "../../../domain/index.ts";
import type { Liveness, Members, Replication, Transport } from "../../../gossip/index.ts";

/** Only a member that hangs, and still counts as up, takes this long. */
const MAX_WAIT_MS = 3_000;

interface CatchUpDeps {
  readonly members: Pick<Members, "others" | "findPeer">;
  readonly liveness: Pick<Liveness, "isUp" | "isLinkBroken">;
  readonly transport: Pick<Transport, "connections">;
  readonly replication: Pick<Replication, "syncWith">;
}

/** @param among the members to ask; by default all */
export type CatchUp = (among?: readonly string[]) => Promise<void>;

/** Calls share their requests, so that each member has at most one comparison and one waiting. */
export function createCatchUp(cluster: CatchUpDeps, clock: Clock): CatchUp {
  const { members, liveness, transport, replication } = cluster;
  const latest = new Map<string, Promise<void>>();
  const waiting = new Set<string>();
  const syncWith = (nodeId: string): Promise<void> => {
    const before = latest.get(nodeId) ?? Promise.resolve();
    if (waiting.has(nodeId)) return before;
    // A comparison that has begun may have missed the change.
    waiting.add(nodeId);
    const next = before.then(() => {
      waiting.delete(nodeId);
      return replication.syncWith(nodeId, { timeoutMs: MAX_WAIT_MS }).catch(() => undefined);
    });
    latest.set(nodeId, next);
    return next;
  };
  return async (among) => {
    const connected = new Set<string | undefined>(transport.connections());
    const reachable = members
      .others()
      .filter((nodeId) => among?.includes(nodeId) ?? true)
      .filter((nodeId) => liveness.isUp(nodeId) && !liveness.isLinkBroken(nodeId))
      .filter((nodeId) => connected.has(members.findPeer(nodeId)));
    if (reachable.length === 0) return;
    await withTimeLimit(Promise.all(reachable.map(syncWith)), { clock, ms: MAX_WAIT_MS });
  };
}

/** Refusals that come before any change, and that a missing record or fact may have caused. */
const MISSING: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  "template_not_found",
  "template_has_no_ready_replica",
  "snapshot_not_found",
  "snapshot_operation_not_found",
  "tag_not_found",
  "job_not_found",
  "artifact_not_found",
  "network_not_found",
  "secret_not_found",
  "project_not_found",
  "webhook_not_found",
]);

/** Repeats refused work once, with what the other members know. */
export type RetryIfBehind = <T>(work: () => T | Promise<T>) => Promise<T>;

export const createRetryIfBehind =
  (deps: {
    readonly members: Pick<Members, "others">;
    readonly catchUp: () => Promise<void>;
  }): RetryIfBehind =>
  async (work) => {
    try {
      return await work();
    } catch (error) {
      // An error with a job is that job's result.
      const mayBeBehind = isAppError(error) && MISSING.has(error.code) && !("job_id" in error.meta);
      if (!mayBeBehind || deps.members.others().length === 0) throw error;
      await deps.catchUp();
      return work();
    }
  };
