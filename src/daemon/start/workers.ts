/** Starts the work queues of the core. */
import { isAppError, type Log } from "../../domain/index.ts";
import type { Artifacts } from "../control/artifacts/artifacts.ts";
import { startGc } from "../control/artifacts/gc.ts";
import { startScrub } from "../control/artifacts/scrub.ts";
import { dropSpareCopies } from "../control/artifacts/spare-copies.ts";
import { PlacementWorker } from "../control/replicas/placement.ts";
import { startTrialLoads } from "../control/replicas/trial-loads.ts";
import { startCopyRepair } from "../control/snapshots/copy-repair.ts";
import { OwnSnapshots } from "../control/snapshots/own-snapshots.ts";
import { dropForgottenProgress } from "../control/templates/progress.ts";
import { RESYNC_MS, RETRY, type WorkQueue } from "../../system/work/work-queue.ts";
import { startRemovedNodes } from "../control/cluster/removed-nodes.ts";
import { trimJobs } from "../control/jobs/job-list.ts";
import { lostImageWork } from "../control/templates/lost-images.ts";
import { keepRestartBases } from "../control/sandboxes/pools/restart-bases.ts";
import { dropForgottenTags } from "../control/templates/tags.ts";
import { announceCluster } from "../control/cluster/announce.ts";
import type { Work } from "./builds.ts";
import { startContentWork } from "./content.ts";
import { startPackWork } from "./packed-images.ts";
import type { Runtime } from "./runtime.ts";
import type { Closers, State } from "./state.ts";
import type { Control } from "./services.ts";

export async function startWorkers(
  state: State,
  runtime: Runtime,
  { artifacts, builds, variants, cleanup, grace, followStates }: Work,
  control: Control,
  opened: Closers,
): Promise<void> {
  const { config, log, clock, random, nodeId, queues, catalog, records } = state;
  const { facts, hub, store, nodes, leaderships, isInTouch, meter } = state;
  const { space, cluster, swarm, isInBucket, onDemand, spaceRpc } = state;
  const { replicas, compatScan, sandboxes, driver } = runtime;
  const { durability, moves, snapshotWork } = control;
  const repairAfterMs = config.on_demand_repair_after_ms;
  const awaitAtStop = (worker: Pick<WorkQueue, "stop">) => opened.push(() => worker.stop());
  /** For runs that may wait for a quorum, and that any later start repeats. */
  const leaveAtStop = (queue: WorkQueue) => opened.push(async () => void queue.stop());
  const release = (id: string, { jobId }: { jobId: string }) =>
    cleanup.release(id, { jobId, isUrgent: true });
  const redo = async (id: string) => {
    const context = { requestId: random.uuid(), actor: "repair" };
    return (await control.services.templates.redo(id, {}, context)).job_id;
  };

  await replicas.start();
  awaitAtStop(replicas);
  awaitAtStop(compatScan.queue.start());
  awaitAtStop(runtime.sandboxRpc);
  if (driver.tryLoad)
    leaveAtStop(
      startTrialLoads({
        log: log.child({ module: "compat" }),
        queues,
        catalog,
        facts,
        replicas,
        driver,
      }),
    );
  snapshotWork.start();
  awaitAtStop(snapshotWork);
  const ownSnapshots = new OwnSnapshots({
    log: log.child({ module: "own-snapshots" }),
    clock,
    catalog,
    records,
    facts,
    isInTouch,
    replicas,
  });
  awaitAtStop(queues.start(ownSnapshots));
  awaitAtStop(
    startCopyRepair({
      log: log.child({ module: "snapshot-copies" }),
      clock,
      queues,
      catalog,
      records,
      nodes,
      isInTouch,
      isInBucket,
      spaceRpc,
      repairAfterMs,
      listOwn: replicas.ofSandboxes,
    }),
  );
  awaitAtStop(
    startRemovedNodes({
      log: log.child({ module: "removed-nodes" }),
      clock,
      queues,
      catalog,
      records,
      nodes,
      release,
    }),
  );
  for (const queue of control.removalQueues) leaveAtStop(queue.start());
  awaitAtStop(startGc({ queues, catalog, records, facts, nodes, isInTouch, cleanup, grace }));
  const { scrubContent, ...contentWork } = startContentWork(state, runtime, durability);
  awaitAtStop(contentWork);
  if (driver.keepRestartBase)
    leaveAtStop(keepRestartBases({ queues, meter, space, driver, sandboxes }));
  awaitAtStop(state.imageSupply);
  awaitAtStop(
    startScrub({ clock, queues, store, swarm, repairs: state.imageSupply.repairs, scrubContent }),
  );
  opened.push(startPackWork(state, sandboxes), announceCluster({ queues, catalog, hub, cluster }));
  if (followStates) awaitAtStop(followStates());
  awaitAtStop(builds.queue.start());
  const placement = new PlacementWorker({
    clock,
    queues,
    catalog,
    records,
    nodes,
    leaderships,
    isInTouch,
    isInBucket,
    onDemand,
    repairAfterMs,
  });
  leaveAtStop(placement.queue.start());
  opened.push(() => sandboxes.close());
  durability.start();
  opened.push(async () => {
    await Promise.all([durability.stop(), moves.close()]);
  });
  awaitAtStop(control.resnapshot.queue.start());
  leaveAtStop(queues.start(control.deletions.unfinished));
  const lostImages = lostImageWork({
    log: log.child({ module: "lost-images" }),
    clock,
    catalog,
    records,
    nodes,
    redo,
  });
  leaveAtStop(queues.start(lostImages));
  leaveAtStop(
    variants.start((id) => control.deletions.remove(id, { force: true, actor: "repair" })),
  );
  const recovery: WorkQueue = queues.start({
    name: "artifact-recovery",
    resyncMs: RESYNC_MS,
    waitsForResync: true,
    retry: RETRY.bulk,
    watch: () => [
      catalog.subscribe(({ kind, id, value }) => {
        // Files that have lost their record get a new one.
        if (kind === "artifact" && !value && store.find(id) !== undefined) recovery.add();
      }),
    ],
    list: () => [""],
    run: () => artifacts.recover(),
  });
  leaveAtStop(recovery);
  opened.push(
    queues.every("sandbox-checks", 5_000, () => sandboxes.round()),
    queues.every("sandbox-limits", 5_000, () => sandboxes.applyLimits()),
    // Tags may be left from a deletion that was interrupted at its end.
    queues.every("unused-tags", 5_000, () => dropForgottenTags(records)),
    queues.every("replica-checks", RESYNC_MS, () => replicas.reconcile()),
    queues.every("spare-copies", RESYNC_MS, async () => {
      await state.pins.refresh();
      await dropSpareCopies({
        log: log.child({ module: "spare-copies" }),
        nodeId,
        catalog,
        records,
        onDemand,
        cleanup,
      });
    }),
    queues.every("inventory", RESYNC_MS, () => state.inventory.reconcile()),
    queues.every("move-cleanup", RESYNC_MS, () => moves.sweep()),
    queues.every("retention", 60_000, () => control.retention.pass()),
    queues.every("old-ended-sandboxes", 60_000, () => sandboxes.trimEnded()),
    queues.every("old-jobs", 60_000, () => trimJobs(records)),
    queues.every("old-job-logs", 60_000, async () => {
      await state.jobLog.dropForgotten();
      await dropForgottenProgress({ catalog, records, facts });
    }),
    queues.every("old-audit-rows", 60_000, () => state.auditTrail.log.trim(config.audit_rows)),
  );
  control.lifecycle.start(opened);
  opened.push(control.environments.operations.start());
}

/**
 * Brings artifacts on the disk into the catalog. Without a quorum it returns quietly: the queue
 * `artifact-recovery` tries again.
 */
export async function recoverArtifacts(artifacts: Artifacts, log: Log): Promise<void> {
  try {
    await artifacts.recover();
  } catch (error) {
    if (!isAppError(error) || !error.row.retryable) throw error;
    log.info("artifacts on the disk are added to the catalog when there is a quorum");
  }
}
