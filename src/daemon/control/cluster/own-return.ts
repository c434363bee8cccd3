/**
 * Brings this node back into its cluster after it was removed or suspended for its absence.
 * The cluster may have forgotten deletions meanwhile, which this node's catalog would undo. So the
 * node first restarts without its replicated data, as after a join, and is admitted only then. It
 * keeps its identity, its sandboxes and its files, and an interruption only repeats a step.
 */
import { isAppError, type Entry } from "../../../domain/index.ts";
import type { Cluster } from "../../../gossip/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { noteKnownSnapshots } from "../snapshots/known-snapshots.ts";
import { NOT_YET, RETRY, type WorkQueue } from "../../../system/work/work-queue.ts";
import type { ClusterFileStore } from "./cluster-file.ts";
import type { FormationState } from "./formation-state.ts";

/** Far shorter than the time for which the cluster remembers a deletion. */
const EMPTIED_MS = 3_600_000;

export interface OwnReturnDeps extends NodeDeps<"clock" | "log" | "catalog" | "queues"> {
  readonly clusterFile: ClusterFileStore;
  readonly cluster: Pick<Cluster, "members" | "transport" | "admission" | "warnings">;
  readonly formation: Pick<FormationState, "onLaterMember">;
  /** True if this start has dropped the replicated data. */
  readonly wasEmptied: boolean;
  /** Runs work while this node neither joins nor leaves. */
  readonly withMembershipLock: (work: () => Promise<void>) => Promise<void>;
  /** Lists the sandboxes' snapshots on this node's disk. */
  readonly listSnapshots: () => Iterable<string>;
  readonly restart: (reason: string) => void;
}

export function createOwnReturn(deps: OwnReturnDeps): WorkQueue {
  const { clock, catalog, log, clusterFile } = deps;
  const { members, transport, admission, warnings } = deps.cluster;
  const isListed = () => members.has(members.self);
  let emptiedUntilMs = deps.wasEmptied && !isListed() ? clock.monotonic() + EMPTIED_MS : -Infinity;

  /** A member with the cluster's secret. All members that this node knows may have been replaced. */
  let laterMember: string | undefined;
  const noteLaterMember = (peer: string): void => {
    laterMember = peer;
    queue.hurry();
  };

  /** Returns the later member, unless this node's removal is final. */
  const askLaterMember = async (): Promise<string | undefined> => {
    const peer = laterMember;
    laterMember = undefined;
    if (peer === undefined) return undefined;
    try {
      await admission.hello(peer);
      return peer;
    } catch (error) {
      if (!isAppError(error, "node_removed")) throw error;
      if (error.meta["removal"] === "absent") return peer;
      const advice = "`templatecenter cluster leave --force` lets this node continue alone";
      warnings.raise("removed", {
        code: error.code,
        node_id: members.self,
        detail: error.message,
        advice,
      });
      return undefined;
    }
  };

  /** Finds a member that says that this node may return. */
  const findInviting = async (): Promise<string | undefined> => {
    const peers = transport.connections().filter((peer) => members.findNode(peer) !== undefined);
    for (const peer of peers) {
      const error: unknown = await admission.hello(peer).catch((refusal: unknown) => refusal);
      if (isAppError(error, "node_removed") && error.meta["removal"] === "absent") return peer;
    }
    return undefined;
  };

  const restartEmpty = (entry: Entry<"cluster">): Promise<void> =>
    deps.withMembershipLock(async () => {
      const file = await clusterFile.read();
      if (file?.state !== "member") return;
      await noteKnownSnapshots(catalog, deps.listSnapshots());
      await clusterFile.write({ ...file, state: "entering", admission: entry });
      deps.restart("this node was removed for its absence, and joins its cluster again");
    });

  const queue: WorkQueue = deps.queues.create({
    name: "own-return",
    retry: RETRY.bulk,
    list: () => [""],
    watch: () => [
      deps.formation.onLaterMember(noteLaterMember),
      warnings.onChange(() => queue.hurry()),
      members.onChange(() => queue.hurry()),
    ],
    isDue: () =>
      laterMember !== undefined ||
      !isListed() ||
      warnings.list().some(({ code }) => code === "node_removed"),
    async run() {
      const peer = (await askLaterMember()) ?? (await findInviting());
      if (peer === undefined) return NOT_YET;
      const entry = await admission.requestReturn(peer, clock.monotonic() < emptiedUntilMs);
      if (entry.value?.members[members.self]?.peer_id !== transport.peerId) {
        return restartEmpty(entry);
      }
      emptiedUntilMs = -Infinity;
      await catalog.merge([entry]);
      log.info("this node is a member again");
      return undefined;
    },
  });
  return queue;
}
