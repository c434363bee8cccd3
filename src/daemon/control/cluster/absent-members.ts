/**
 * Removes members that have been down for `remove_absent_after`, unless the cluster needs something
 * that they have. Only copies on members that are up count, so that of several absent members not
 * each relies on another.
 */
import {
  AppError,
  countLost,
  isAppError,
  lostItemText,
  lostNames,
  type ArtifactRecord,
  type LostItem,
  type SecretKeyStatus,
} from "../../../domain/index.ts";
import type { Cluster } from "../../../gossip/index.ts";
import { PullChecks, type PullCheckDeps } from "../artifacts/pull-checks.ts";
import { findDroppableArtifact } from "../artifacts/pulled-images.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { NOT_YET, RETRY, type WorkQueue } from "../../work/work-queue.ts";
import type { MemberRemovals } from "./member-removals.ts";
import { findNodeLosses, type NodeLossDeps, type NodeLosses } from "./node-losses.ts";

const CHECK_MS = 5_000;
const MAX_NAMED = 5;

export interface AbsentMemberDeps
  extends NodeLossDeps, PullCheckDeps, NodeDeps<"queues" | "catalog"> {
  readonly cluster: Pick<Cluster, "members" | "liveness" | "replication" | "downMs" | "warnings">;
  readonly removals: Pick<MemberRemovals, "removeAbsent">;
  readonly checkKeys: () => Promise<readonly SecretKeyStatus[]>;
  readonly afterMs: number;
  /** Sandboxes that are not durable keep no member. */
  readonly acceptsSandboxLoss: boolean;
}

const toRefusal = (names: readonly string[]): AppError =>
  new AppError(
    "data_would_be_lost",
    `it stays a member, because no node that is up has what it has: ${names.join(", ")}`,
  );

export function createAbsentMembers(deps: AbsentMemberDeps): WorkQueue {
  const { cluster, removals, afterMs } = deps;
  const { members, liveness, warnings } = cluster;
  const pullChecks = new PullChecks(deps);
  /** By member: why it stays. */
  const reasons = new Map<string, string>();

  const findPulled = ({ kind, id }: LostItem): ArtifactRecord | undefined => {
    const template = kind === "template" ? deps.records.get("template", id) : undefined;
    return template && findDroppableArtifact(deps, template);
  };

  /** An image may have been withdrawn, or pulled with a password that no node has saved. */
  const assertInRegistries = async (items: readonly LostItem[], signal: AbortSignal) => {
    for (const item of items) {
      const artifact = findPulled(item);
      const failure = artifact && (await pullChecks.findFailure(artifact, signal));
      if (failure !== undefined)
        throw toRefusal([`${lostItemText(item)}, which cannot be pulled again: ${failure}`]);
    }
  };

  /** Returns what the removal gives up. @throws AppError data_would_be_lost */
  const acceptLosses = async (nodeId: string, signal: AbortSignal): Promise<NodeLosses> => {
    const keys = (await deps.checkKeys()).filter(({ state }) => state === "unknown");
    const losses = findNodeLosses(deps, nodeId, (other) => liveness.isUp(other));
    const items = losses.items.filter((item) => findPulled(item) === undefined);
    const accepted = new Set(
      losses.sandboxes
        .filter(({ durable }) => deps.acceptsSandboxLoss && durable !== true)
        .map(({ sandbox_id }) => sandbox_id),
    );
    const needed = items.filter(({ kind, id }) => kind !== "sandbox" || !accepted.has(id));
    const names = [
      ...keys.map(({ keyId }) => `perhaps secret-keys/${keyId}`),
      ...lostNames({ items: needed, counts: countLost(needed) }, MAX_NAMED),
    ];
    if (names.length > 0) throw toRefusal(names);
    await assertInRegistries(losses.items, signal);
    return { ...losses, items };
  };

  const explain = (nodeId: string, detail: string | undefined): void => {
    if (reasons.get(nodeId) === detail) return;
    if (detail === undefined) {
      reasons.delete(nodeId);
      return warnings.clear(`absent ${nodeId}`);
    }
    reasons.set(nodeId, detail);
    const advice = `bring it back, delete these objects, or run \`templatecenter cluster remove ${nodeId} --accept-data-loss\``;
    const warning = { code: "data_would_be_lost", node_id: nodeId, detail, advice } as const;
    warnings.raise(`absent ${nodeId}`, warning);
  };

  const forgetReturned = (): void => {
    for (const nodeId of [...reasons.keys()]) {
      if (liveness.isUp(nodeId) || !members.has(nodeId)) explain(nodeId, undefined);
    }
  };

  return deps.queues.create({
    name: "absent-members",
    resyncMs: CHECK_MS,
    retry: RETRY.bulk,
    watch: () => [liveness.onChange(forgetReturned), members.onChange(forgetReturned)],
    list: () => members.others(),
    isDue: (nodeId) => cluster.downMs(nodeId) >= afterMs,
    async run(nodeId, signal) {
      // Records that this node cannot read may name the member.
      if (cluster.replication.refused().length > 0) return NOT_YET;
      try {
        // A member that has to stay costs the others no requests.
        await acceptLosses(nodeId, signal);
        explain(nodeId, undefined);
        return await removals.removeAbsent(nodeId, () => acceptLosses(nodeId, signal));
      } catch (error) {
        if (isAppError(error, "data_would_be_lost")) explain(nodeId, error.message);
        else if (!isAppError(error, "node_name_taken")) throw error;
        forgetReturned();
        return NOT_YET;
      }
    },
  });
}
