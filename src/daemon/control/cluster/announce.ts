/** Notifies open pages and event streams of changes in the cluster or its transfers. */
import type { Cluster } from "../../../gossip/index.ts";
import type { WorkQueue } from "../../../system/work/work-queue.ts";
import { stopAll } from "../../../system/work/work-queues.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { defineIndex } from "../../../domain/index.ts";

/** At most one event of a kind goes out per second. */
const CLUSTER_EVENT_MS = 1_000;

interface AnnounceDeps extends NodeDeps<"catalog" | "hub" | "queues"> {
  readonly cluster: Pick<Cluster, "liveness" | "members" | "warnings" | "swarm">;
}

/** Publishes one event for any change of the cluster: readers then fetch the view. */
export function announceCluster(deps: AnnounceDeps): () => Promise<void> {
  const { catalog, cluster, hub, queues } = deps;
  const soon = (): void => queue.add();
  const queue: WorkQueue = queues.start({
    name: "cluster-events",
    settleMs: CLUSTER_EVENT_MS,
    run: () => hub.publish("cluster", "cluster", {}),
    watch: () => [
      cluster.liveness.onChange(soon),
      cluster.liveness.onLinkChange(soon),
      cluster.members.onChange(soon),
      cluster.warnings.onChange(soon),
      catalog.subscribe(({ kind }) => {
        if (kind === "leader") soon();
      }),
    ],
  });
  const swarms = announceSwarms(deps);
  return () => stopAll([queue, swarms]);
}

const INCOMPLETE_HOLDINGS = defineIndex("holding", ({ complete }, { id }) =>
  complete ? [] : [id],
);

/**
 * Publishes changes in the progress of transfers. Progress writes no catalog entries, so the swarms
 * are polled each second while any transfer is incomplete.
 */
function announceSwarms({ catalog, cluster, hub, queues }: AnnounceDeps): WorkQueue {
  /** Incomplete swarms of the last poll, as JSON by artifact id. */
  let last = new Map<string, string>();
  const poll = () => {
    const now = new Map(
      catalog
        .index(INCOMPLETE_HOLDINGS)
        .listKeys()
        .flatMap((id) => cluster.swarm.views(id))
        .filter(({ nodes }) => nodes.some(({ complete }) => !complete))
        .map((swarm) => [swarm.artifact_id, JSON.stringify(swarm)]),
    );
    for (const id of new Set([...last.keys(), ...now.keys()])) {
      if (now.get(id) !== last.get(id)) hub.publish("swarm", id, {});
    }
    last = now;
    if (now.size > 0) queue.add();
  };
  const queue: WorkQueue = queues.start({
    name: "swarm-events",
    settleMs: CLUSTER_EVENT_MS,
    list: () => [""],
    watch: () => [catalog.subscribe(({ kind }) => kind === "holding" && queue.add())],
    run: poll,
  });
  return queue;
}
