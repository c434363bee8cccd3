/**
 * Marks the sandboxes that a node which is down would have deleted by now. This deletes nothing: the
 * node may be alive and have extended a timeout, so the marks end when the node is back.
 */
import {
  qualifiedName,
  timeToExpiryMs,
  volumeKey,
  type SandboxSummary,
  type VolumeSummary,
  LIMITS,
  suspendedUntilMs,
} from "../../../domain/index.ts";
import type { Liveness, Transport } from "../../../gossip/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { RESYNC_MS, type WorkQueue } from "../../../system/work/work-queue.ts";
import type { Inventory } from "./inventory.ts";

/** Time for the node's last facts to arrive by way of other members, and for a false alarm to end. */
const MIN_DOWN_MS = 10_000;
/** Each check reads all sandboxes of the node. */
const MIN_CHECK_MS = 1_000;

export interface AbsentTimeoutDeps extends NodeDeps<
  "clock" | "queues" | "members" | "projectSuspensions"
> {
  readonly liveness: Pick<Liveness, "isUp" | "onChange">;
  readonly transport: Pick<Transport, "connections" | "onConnection">;
  readonly inventory: Inventory;
  /** Lists the members whose clocks differ from this node's clock. */
  readonly listSkewed: () => readonly string[];
}

/** Finds the node's anonymous volumes that would have been deleted with its expired sandboxes. */
function findExpiredVolumes(
  { inventory, members }: AbsentTimeoutDeps,
  nodeId: string,
): VolumeSummary[] {
  const listAnonymous = ({ project, mounts = [], expiry }: SandboxSummary) =>
    mounts.flatMap(({ name, anonymous }) =>
      anonymous && expiry?.with_volumes ? qualifiedName(project, name) : [],
    );
  const keys = new Set(inventory.expiredSandboxes(nodeId).flatMap(listAnonymous));
  if (keys.size === 0) return [];
  for (const { project, needed_volumes = [] } of members.nodes().flatMap(inventory.sandboxes))
    for (const { name } of needed_volumes) keys.delete(qualifiedName(project, name));
  return inventory.volumes(nodeId).filter((volume) => keys.has(volumeKey(volume)));
}

export function createAbsentTimeouts(deps: AbsentTimeoutDeps): WorkQueue {
  const { clock, members, liveness, transport, inventory } = deps;
  /** Monotonic times, by node. */
  const downSince = new Map<string, number>();

  /** Half of the voters are enough, so that timeouts also hold in a cluster of two. */
  const isCutOff = (): boolean => {
    const voters = members.voters()?.nodes ?? [];
    return 2 * voters.filter((voter) => liveness.isUp(voter)).length < voters.length;
  };

  /**
   * Returns the length of an outage that the cluster has recorded. A node that has just started has
   * measured no outage, and would otherwise revive sandboxes whose names are in use again.
   */
  const findRecordedMs = (nodeId: string): number | undefined => {
    const { down_since, peer_id = "" } = members.config()?.members[nodeId] ?? {};
    if (down_since === undefined) return undefined;
    if (liveness.isUp(nodeId) && transport.connections().includes(peer_id)) return undefined;
    return Math.max(MIN_DOWN_MS, hasSkew(nodeId) ? 0 : clock.now() - Date.parse(down_since));
  };

  const hasSkew = (nodeId: string): boolean =>
    deps.listSkewed().some((other) => other === nodeId || liveness.isUp(other));

  const follow = (): void => {
    const down = new Set(
      members
        .others()
        .filter((nodeId) => !liveness.isUp(nodeId) || findRecordedMs(nodeId) !== undefined),
    );
    for (const nodeId of members.others()) if (!down.has(nodeId)) inventory.clearExpired(nodeId);
    // The nodes that a minority cannot reach are probably in use.
    if (isCutOff()) down.clear();
    for (const nodeId of downSince.keys()) if (!down.has(nodeId)) downSince.delete(nodeId);
    for (const nodeId of down) {
      if (findRecordedMs(nodeId) !== undefined) queue.hurry(nodeId);
      if (downSince.has(nodeId)) continue;
      downSince.set(nodeId, clock.monotonic());
      queue.addAfter(MIN_DOWN_MS, nodeId);
    }
  };

  const queue: WorkQueue = deps.queues.create({
    name: "absent-timeouts",
    resyncMs: RESYNC_MS,
    watch() {
      follow();
      return [liveness.onChange(follow), members.onChange(follow), transport.onConnection(follow)];
    },
    list: () => [...downSince.keys()],
    run(nodeId) {
      const since = downSince.get(nodeId);
      if (since === undefined) return;
      const downMs = Math.max(clock.monotonic() - since, findRecordedMs(nodeId) ?? 0);
      if (downMs < MIN_DOWN_MS)
        return queue.addAfter(Math.max(MIN_CHECK_MS, MIN_DOWN_MS - downMs), nodeId);
      const nowMs = hasSkew(nodeId) ? undefined : clock.now();
      let nextMs = Infinity;
      for (const sandbox of inventory.sandboxes(nodeId)) {
        // Only its node knows how a suspension has changed a sandbox's deadlines.
        const resumedMs = suspendedUntilMs(deps.projectSuspensions?.find(sandbox));
        if (resumedMs > clock.now() - downMs - LIMITS.clockSkewMs) continue;
        const leftMs = timeToExpiryMs(sandbox.expiry ?? {}, downMs, nowMs);
        if (leftMs <= 0) inventory.markExpired(sandbox);
        else nextMs = Math.min(nextMs, leftMs);
      }
      for (const volume of findExpiredVolumes(deps, nodeId)) inventory.markExpired(volume);
      if (nextMs < RESYNC_MS) queue.addAfter(Math.max(MIN_CHECK_MS, nextMs), nodeId);
    },
  });
  // A new member gets the facts of a dead member after the configuration.
  inventory.onRemoteChange(({ node_id }) => {
    if (downSince.has(node_id)) queue.add(node_id);
  });
  return queue;
}
