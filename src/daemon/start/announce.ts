/** Notifies open pages and event streams of changes in the cluster or its transfers. */
import type { State } from "./state.ts";

/** At most one event of a kind goes out per second. */
const CLUSTER_EVENT_MS = 1_000;

type AnnounceState = Pick<State, "catalog" | "cluster" | "hub" | "clock">;

/** Publishes one event for any change of the cluster: readers then fetch the view. */
export function announceCluster(state: AnnounceState): () => Promise<void> {
  const { catalog, cluster, hub, clock } = state;
  let timer: { cancel(): void } | undefined;
  const soon = () => {
    timer ??= clock.after(CLUSTER_EVENT_MS, () => {
      timer = undefined;
      hub.publish("cluster", "cluster", {});
    });
  };
  const off = [
    cluster.liveness.onChange(soon),
    cluster.liveness.onLinkChange(soon),
    cluster.members.onChange(soon),
    cluster.warnings.onChange(soon),
    catalog.subscribe(({ kind }) => {
      if (kind === "leader") soon();
    }),
  ];
  const stopSwarms = announceSwarms(state);
  return async () => {
    timer?.cancel();
    stopSwarms();
    for (const stop of off) stop();
  };
}

/**
 * Publishes changes in the progress of transfers. Progress writes no catalog entries, so the swarms
 * are polled each second while any transfer is incomplete.
 */
function announceSwarms({ catalog, cluster, hub, clock }: AnnounceState): () => void {
  /** Incomplete swarms of the last poll, as JSON by artifact id. */
  let last = new Map<string, string>();
  let timer: { cancel(): void } | undefined;
  const poll = () => {
    timer = undefined;
    const now = new Map(
      cluster.swarm
        .views()
        .filter(({ nodes }) => nodes.some(({ complete }) => !complete))
        .map((swarm) => [swarm.artifact_id, JSON.stringify(swarm)]),
    );
    for (const id of new Set([...last.keys(), ...now.keys()])) {
      if (now.get(id) !== last.get(id)) hub.publish("swarm", id, {});
    }
    last = now;
    if (now.size > 0) soon();
  };
  const soon = () => (timer ??= clock.after(CLUSTER_EVENT_MS, poll));
  const off = catalog.subscribe(({ kind }) => {
    if (kind === "holding") soon();
  });
  soon();
  return () => {
    timer?.cancel();
    off();
  };
}
