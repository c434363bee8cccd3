/** Starts the reconcilers, and the events that wake them. */
import { isAppError, type Log } from "../../domain/index.ts";
import type { Artifacts } from "../control/artifacts/artifacts.ts";
import { GcWorker } from "../control/artifacts/gc.ts";
import { ScrubWorker } from "../control/artifacts/scrub.ts";
import { dropSpareCopies } from "../control/artifacts/spare-copies.ts";
import { whyOutOfTouch } from "../control/records/agreement.ts";
import { PlacementWorker } from "../control/replicas/placement.ts";
import { CopyRepair } from "../control/snapshots/copy-repair.ts";
import { OwnSnapshots } from "../control/snapshots/own-snapshots.ts";
import { announceCluster } from "./announce.ts";
import type { Work } from "./builds.ts";
import type { DaemonDeps } from "./deps.ts";
import { createRemovedWork, type Runtime } from "./runtime.ts";
import type { Closers, State } from "./state.ts";

/** Collects changes of this node's replicas before its fact is published again. */
const REPUBLISH_MS = 300;

/** @returns a pass over all reconcilers, for the slow timer */
export async function startWorkers(
  deps: DaemonDeps,
  state: State,
  { replicas, compatScan, snapshotWork }: Runtime,
  { artifacts, builds, cleanup, grace }: Work,
  publishNode: () => Promise<unknown>,
  opened: Closers,
): Promise<() => Promise<void>> {
  const { config, log, clock } = deps;
  const { catalog, records, facts, store, pins, mounts } = state;
  const { cluster, swarm, nodes, leases } = state;
  const isInTouch = () => whyOutOfTouch({ cluster, mounts }) === "";
  const recover = () => recoverArtifacts(artifacts, log);
  await replicas.start();
  opened.push(() => replicas.stop());
  compatScan.start();
  opened.push(() => compatScan.stop());
  snapshotWork.start();
  opened.push(() => snapshotWork.stop());
  const ownSnapshots = new OwnSnapshots({
    catalog,
    records,
    facts,
    replicas,
    isInTouch,
    clock,
    log: log.child({ module: "own-snapshots" }),
  });
  void ownSnapshots.check();
  opened.push(() => ownSnapshots.stop());
  const copyRepair = new CopyRepair({
    catalog,
    records,
    nodes,
    listOwn: () => replicas.ofSandboxes(),
    repairAfterMs: config.on_demand_repair_after_ms,
    isInTouch,
    clock,
    log: log.child({ module: "snapshot-copies" }),
  });
  copyRepair.start();
  opened.push(() => copyRepair.stop());
  const removed = createRemovedWork(deps, state, { cleanup });
  removed.start();
  opened.push(() => removed.stop());
  builds.start();
  const placement = new PlacementWorker({
    catalog,
    records,
    nodes,
    leases,
    onDemand: state.onDemand,
    isInBucket: state.isInBucket,
    repairAfterMs: config.on_demand_repair_after_ms,
    isInTouch,
    clock,
    log: log.child({ module: "placement" }),
  });
  placement.start();
  const scrub = new ScrubWorker({
    catalog,
    facts,
    store,
    swarm,
    isInBucket: state.isInBucket,
    clock,
    log: log.child({ module: "scrub" }),
  });
  scrub.start();
  const gc = new GcWorker({
    catalog,
    records,
    facts,
    nodes,
    cleanup,
    grace,
    isInTouch,
    clock,
    log: log.child({ module: "gc" }),
  });
  gc.start();
  opened.push(() => gc.stop());
  opened.push(() => scrub.stop());
  opened.push(announceCluster(state, clock));
  let republish: { cancel(): void } | undefined;
  const unsubscribe = catalog.subscribe((entry) => {
    if (entry.kind === "artifact" && entry.value === undefined) void recover();
    if (entry.kind === "replica" && entry.owner === config.node_id) {
      republish ??= clock.after(REPUBLISH_MS, () => {
        republish = undefined;
        publishNode().catch((error: unknown) =>
          log.warn("the node's fact could not be published", { err: error }),
        );
      });
    }
  });
  opened.push(async () => {
    unsubscribe();
    republish?.cancel();
    placement.stop();
    await builds.stop();
  });
  return async () => {
    builds.reconcile();
    replicas.reconcile();
    snapshotWork.reconcile();
    void ownSnapshots.check();
    copyRepair.reconcile();
    placement.reconcile();
    gc.reconcile();
    await pins.refresh();
    await dropSpareCopies({ ...state, nodeId: config.node_id, cleanup, log });
    return recover();
  };
}

/**
 * Brings artifacts on the disk into the catalog. Without a quorum it returns quietly: the slow
 * timer tries again.
 */
export async function recoverArtifacts(artifacts: Artifacts, log: Log): Promise<void> {
  try {
    await artifacts.recover();
  } catch (error) {
    if (!isAppError(error) || !error.row.retryable) throw error;
    log.info("artifacts on the disk are added to the catalog when there is a quorum");
  }
}
