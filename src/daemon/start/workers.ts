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
import { forModule } from "./deps.ts";
import { startPackWork } from "./packed-images.ts";
import type { Runtime } from "./runtime.ts";
import type { Closers, State } from "./state.ts";
import type { Control } from "./services.ts";

export async function startWorkers(
  state: State,
  runtime: Runtime,
  {
    artifacts,
    builds,
    cleanup,
    grace,
    durability,
    moves,
    snapshotWork,
    ...control
  }: Work & Control,
  opened: Closers,
): Promise<void> {
  const { config, random, catalog, records, queues } = state;
  const { replicas, compatScan, sandboxes, driver } = runtime;
  const repairAfterMs = config.on_demand_repair_after_ms;
  const shared = { ...state, replicas, cleanup, grace, repairAfterMs };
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
  if (driver.tryLoad) leaveAtStop(startTrialLoads({ ...forModule(shared, "compat"), driver }));
  snapshotWork.start();
  awaitAtStop(snapshotWork);
  awaitAtStop(queues.start(new OwnSnapshots(forModule(shared, "own-snapshots"))));
  awaitAtStop(
    startCopyRepair({ ...forModule(shared, "snapshot-copies"), listOwn: replicas.ofSandboxes }),
  );
  awaitAtStop(startRemovedNodes({ ...forModule(shared, "removed-nodes"), release }));
  for (const queue of control.removalQueues) leaveAtStop(queue.start());
  awaitAtStop(startGc(forModule(shared, "gc")));
  const { scrubContent, ...contentWork } = startContentWork(state, runtime, durability);
  awaitAtStop(contentWork);
  if (driver.keepRestartBase) leaveAtStop(keepRestartBases({ ...shared, driver, sandboxes }));
  awaitAtStop(state.imageSupply);
  awaitAtStop(
    startScrub({ ...forModule(shared, "scrub"), repairs: state.imageSupply.repairs, scrubContent }),
  );
  opened.push(startPackWork(state, sandboxes), announceCluster(state));
  if (control.followStates) awaitAtStop(control.followStates());
  awaitAtStop(builds.queue.start());
  leaveAtStop(new PlacementWorker(forModule(shared, "placement")).queue.start());
  opened.push(() => sandboxes.close());
  durability.start();
  opened.push(async () => {
    await Promise.all([durability.stop(), moves.close()]);
  });
  awaitAtStop(control.resnapshot.queue.start());
  leaveAtStop(queues.start(control.deletions.unfinished));
  leaveAtStop(queues.start(lostImageWork({ ...forModule(shared, "lost-images"), redo })));
  leaveAtStop(
    control.variants.start((id) => control.deletions.remove(id, { force: true, actor: "repair" })),
  );
  const recovery: WorkQueue = queues.start({
    name: "artifact-recovery",
    resyncMs: RESYNC_MS,
    waitsForResync: true,
    retry: RETRY.bulk,
    watch: () => [
      catalog.subscribe(({ kind, value }) => kind === "artifact" && !value && recovery.add()),
    ],
    list: () => [""],
    run: () => artifacts.recover(),
  });
  leaveAtStop(recovery);
  const spare = forModule(shared, "spare-copies");
  opened.push(
    queues.every("sandbox-checks", 5_000, () => sandboxes.round()),
    queues.every("sandbox-limits", 5_000, () => sandboxes.applyLimits()),
    // Tags may be left from a deletion that was interrupted at its end.
    queues.every("unused-tags", 5_000, () => dropForgottenTags(records)),
    queues.every("replica-checks", RESYNC_MS, () => replicas.reconcile()),
    queues.every("spare-copies", RESYNC_MS, async () => {
      await state.pins.refresh();
      await dropSpareCopies(spare);
    }),
    queues.every("inventory", RESYNC_MS, () => state.inventory.reconcile()),
    queues.every("move-cleanup", RESYNC_MS, () => moves.sweep()),
    queues.every("retention", 60_000, () => control.retention.pass()),
    queues.every("old-ended-sandboxes", 60_000, () => sandboxes.trimEnded()),
    queues.every("old-jobs", 60_000, () => trimJobs(records)),
    queues.every("old-job-logs", 60_000, async () => {
      await state.jobLog.dropForgotten();
      await dropForgottenProgress(state);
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
