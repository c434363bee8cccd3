/**
 * Carries out operations on this node's sandboxes: every active snapshot or rollback job that names
 * this node, even if its caller no longer waits. A job that was written while this node was down is
 * done when it returns. An operation that was interrupted by a crash is settled by what is on the
 * disk.
 */
import { join } from "node:path";
import {
  defineIndex,
  AppError,
  SCANNED_PER_TURN,
  abandonedDelivery,
  assertMayRollback,
  completeOwner,
  errorText,
  toGuestSpec,
  isActiveJob,
  isAppError,
  isSandboxJob,
  timestampNow,
  snapshotOperation,
  type DriverSnapshot,
  type Entry,
  type JobPhase,
  type JobRecord,
  type SandboxRequest,
  type SnapshotOperation,
  type TemplateRecord,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { estimateSave, snapshotBytes, toSaveSize, type Space } from "../disk/space.ts";
import type { JobLog } from "../jobs/job-log.ts";
import { JobTimes, enterPhase, finishJob } from "../jobs/job-record.ts";
import type { SandboxStarts } from "../lifecycle/starts.ts";
import type { RuntimeRefs } from "../refs/runtime-refs.ts";
import type { Sandboxes } from "../sandboxes/sandboxes.ts";
import { RESYNC_MS, type WorkQueue } from "../../../system/work/work-queue.ts";
import { stopAll } from "../../../system/work/work-queues.ts";
import { activeJobIds, templateIds } from "../records/records.ts";
import { commitSandbox, type CommitSteps, type CommitWorkDeps } from "./commit-work.ts";
import { deliver, type DeliveryWorkDeps } from "./delivery-work.ts";
import type { ReplicasWorker } from "../replicas/replicas.ts";
import { describeSavedSandbox, toSavedRequest } from "./saved-record.ts";
import { changeStatus, failSandboxJob, type SandboxJobDeps } from "./sandbox-jobs.ts";

export interface SnapshotWorkDeps
  extends
    CommitWorkDeps,
    SandboxJobDeps,
    Omit<DeliveryWorkDeps, "replicas">,
    NodeDeps<"log" | "queues"> {
  readonly store: CommitWorkDeps["store"];
  readonly space: Pick<Space, "reserve" | "assertWritable">;
  readonly sandboxes: Sandboxes;
  readonly starts: Pick<SandboxStarts, "rollBack" | "completeRollback">;
  readonly replicas: Pick<
    ReplicasWorker,
    "adopt" | "discard" | "recheck" | "snapshot" | "whyUnusable"
  >;
  readonly refs: Pick<RuntimeRefs, "nextGeneration">;
  readonly jobLog: JobLog;
  readonly templatesDir: string;
  readonly onOperationEnd: (operation: SnapshotOperation) => void;
}

/** Name of the storage method in snapshots' records. The Go package's is `cubecow`. */
const STORAGE_BACKEND = "local";

/** Thrown when the operation's result can't be read now, so it has neither succeeded nor failed. */
class ResultUnknown extends Error {}

const ROLLBACKS_BY_SANDBOX = defineIndex("job", ({ operation, sandbox_id }) =>
  operation === "SNAPSHOT_ROLLBACK" && sandbox_id !== undefined ? [sandbox_id] : [],
);

export class SnapshotsWorker {
  readonly #deps: SnapshotWorkDeps;
  readonly #times: JobTimes;
  readonly queue: WorkQueue;
  readonly #abandoned: WorkQueue;
  readonly #orphans: WorkQueue;

  constructor(deps: SnapshotWorkDeps) {
    this.#deps = deps;
    this.#times = new JobTimes(deps.clock);
    const { catalog, records, queues } = deps;
    const jobs = { resyncMs: RESYNC_MS, concurrency: Infinity, list: () => activeJobIds(records) };
    this.queue = queues.create({
      ...jobs,
      name: "sandbox-jobs",
      watch: () => [catalog.subscribe((entry) => this.#follow(entry))],
      isDue: (id) => this.#findOwn(id) !== undefined,
      run: (id, signal) => this.#run(id, signal),
    });
    this.#abandoned = queues.create({
      ...jobs,
      name: "abandoned-deliveries",
      isDue: (id) => this.#findAbandoned(id) !== undefined,
      run: (id) => {
        const found = this.#findAbandoned(id);
        return found && this.#fail(found.job, found.error);
      },
    });
    this.#orphans = queues.create({
      name: "snapshots-without-job",
      resyncMs: RESYNC_MS,
      keysPerTurn: SCANNED_PER_TURN,
      list: () => templateIds(records, (record) => this.#mayBeOrphan(record)),
      isDue: (id) => this.#mayBeOrphan(records.get("template", id)),
      run: (id) => this.#endOrphan(id),
    });
  }

  start(): void {
    for (const queue of [this.queue, this.#abandoned, this.#orphans]) queue.start();
  }

  /**
   * Ends all running operations as FAILED, because a partial snapshot is useless after a restart.
   */
  stop(): Promise<void> {
    return stopAll([this.queue, this.#abandoned, this.#orphans]);
  }

  #follow({ kind, id }: Entry): void {
    if (kind === "template") this.#orphans.add(id);
    if (kind !== "job") return;
    const job = this.#deps.records.get("job", id);
    if (job === undefined || !isActiveJob(job)) return this.#times.forget(id);
    if (job.cancel_requested === true) this.queue.abort(id, cancelledBy(job));
    this.#abandoned.add(id);
    this.queue.add(id);
  }

  #findOwn(jobId: string): JobRecord | undefined {
    const job = this.#deps.records.get("job", jobId);
    const isOwn = job?.node_id === this.#deps.facts.nodeId && isSandboxJob(job) && isActiveJob(job);
    return isOwn ? job : undefined;
  }

  #mayBeOrphan(template: TemplateRecord | undefined): boolean {
    if (template?.status !== "CREATING") return false;
    const { origin_node_id, job_id = "" } = template;
    return origin_node_id === this.#deps.facts.nodeId && this.queue.running(job_id) === undefined;
  }

  /**
   * Fails a snapshot whose job has ended without it. The record can appear after that, because the
   * next node that reads it completes a write which only a minority of the voters had accepted.
   */
  async #endOrphan(id: string): Promise<void> {
    const { records } = this.#deps;
    const job = await records.read("job", records.get("template", id)?.job_id ?? "");
    if (job !== undefined && isActiveJob(job)) return;
    const last_error = job?.error_message ?? "the job that took the snapshot has ended";
    await changeStatus(this.#deps, id, { from: "CREATING", event: "fail" }, { last_error });
  }

  /** Finds a delivery whose node can't do it. Any node that notices may end the delivery. */
  #findAbandoned(jobId: string) {
    const { records, nodes } = this.#deps;
    const job = records.get("job", jobId);
    if (job?.operation !== "SNAPSHOT_DELIVER" || !isActiveJob(job)) return undefined;
    this.#times.see(jobId);
    const isUp = nodes.get(job.node_id ?? "")?.healthy === true;
    const error = abandonedDelivery(job, { isUp, leftMs: this.#times.leftMs(job) });
    return error && { job, error };
  }

  async #run(jobId: string, signal: AbortSignal): Promise<void> {
    const { clock } = this.#deps;
    const job = this.#findOwn(jobId);
    if (job === undefined) return;
    this.#times.see(jobId);
    if (job.cancel_requested === true) this.queue.abort(jobId, cancelledBy(job));
    // The job is RUNNING without this worker: it began before the last start, or its result could
    // not be written.
    const isLeftOver = job.status === "RUNNING";
    const deadline = clock.after(this.#times.leftMs(job), () =>
      this.queue.abort(jobId, new AppError("job_deadline_exceeded")),
    );
    try {
      if (job.operation === "SNAPSHOT_DELIVER") await this.#deliver(job, signal);
      else if (isLeftOver) await this.#settle(job);
      else if (job.operation === "COMMIT") await this.#commit(job, signal);
      else if (job.operation === "SNAPSHOT_CREATE") await this.#create(job, signal);
      else await this.#rollback(job, signal);
    } catch (thrown) {
      const error: unknown = signal.aborted ? signal.reason : thrown;
      // The work is done, and is recorded as soon as possible.
      if (isAppError(error, "no_quorum") || isAppError(error, "catalog_degraded")) throw error;
      if (error instanceof ResultUnknown) throw error;
      // The next start continues the delivery, because other nodes wait for it.
      if (job.operation === "SNAPSHOT_DELIVER" && isAppError(error, "daemon_draining")) return;
      await this.#fail(job, error);
    } finally {
      deadline.cancel();
      this.#reportEnd(jobId);
    }
  }

  /** A commit is no operation on a snapshot: the template's leader ends and reports its job. */
  #reportEnd(jobId: string): void {
    const job = this.#deps.records.get("job", jobId);
    const operation = job === undefined || isActiveJob(job) ? undefined : snapshotOperation(job);
    if (operation !== undefined) this.#deps.onOperationEnd(operation);
  }

  async #create(job: JobRecord, signal: AbortSignal): Promise<void> {
    const { facts, records, sandboxes, space } = this.#deps;
    const { resource_id: id, sandbox_id: sandboxId = "" } = job;
    signal.throwIfAborted();
    await this.#enter(job, "SNAPSHOTTING", 10);
    const { info } = sandboxes.running(sandboxId);
    // Checked before the record exists, which a refusal would leave as a FAILED snapshot.
    const { spec, volumeBytes } = await sandboxes.planSnapshot(sandboxId);
    await space.assertWritable();
    const parentId = info.snapshot_id ?? info.template_id;
    const parent = records.get("template", parentId);
    if (parent === undefined) {
      throw new AppError("template_not_found", `${parentId}, which ${sandboxId} runs on, is gone`);
    }
    const at = this.#now();
    const record: TemplateRecord = {
      ...describeSavedSandbox(job, info, parent),
      kind: "snapshot",
      status: "CREATING",
      ...(info.token_id === undefined ? {} : { origin_token_id: info.token_id }),
      // Labels also travel in bundles.
      labels: completeOwner({ owner: job.snapshot_owner, labels: {} }).labels,
      storage_backend: STORAGE_BACKEND,
      retain: true,
      ...(parent.artifact_id === undefined ? {} : { artifact_id: parent.artifact_id }),
      desired_nodes: [facts.nodeId],
      distribution_scope: [facts.nodeId],
      ...(job.snapshot_copies === undefined ? {} : { copies: job.snapshot_copies }),
      ...(job.snapshot_expire_after_s ? { expire_after_s: job.snapshot_expire_after_s } : {}),
      request: toSavedRequest(spec, job),
      created_at: at,
      updated_at: at,
    };
    const diskBytes = await sandboxes.measureDisk(info);
    const { bytes } = await this.#measure(job, spec);
    // Both figures have the disk and the saved memory, unless a boot makes other memory.
    const isWhole =
      job.snapshot_mode !== "filesystem" && this.#deps.driver.measureSave !== undefined;
    const wanted = {
      project: info.project,
      templateId: id,
      dataBytes: (isWhole ? Math.max(diskBytes, bytes) : diskBytes) + volumeBytes,
      memoryMib: isWhole ? 0 : Math.min(toGuestSpec(spec).memoryMib, Math.ceil(bytes / 1024 ** 2)),
    };
    await this.#deps.templateQuota.within(wanted, () => this.#save(job, record, spec, signal));
  }

  async #save(
    job: JobRecord,
    record: TemplateRecord,
    spec: SandboxRequest,
    signal: AbortSignal,
  ): Promise<void> {
    const { records, replicas, clock } = this.#deps;
    const { resource_id: id } = job;
    await records.update("template", id, (current) => (current === undefined ? record : undefined));
    const began = clock.monotonic();
    const made = await this.#take(job, spec, signal);
    const pause = Math.round(made.timings["pause_ms"] ?? 0);
    const took = Math.round(clock.monotonic() - began);
    this.#say(
      job,
      "info",
      `snapshot ${id} created in ${took} ms; the sandbox paused for ${pause} ms`,
    );
    await this.#enter(job, "REGISTERING", 70);
    await replicas.adopt(record, made);
    await this.#finishCreate(job, made.bytes);
  }

  /** A snapshot without memory boots a guest, whose memory is saved whole. */
  async #measure({ sandbox_id = "", snapshot_mode }: JobRecord, spec: SandboxRequest) {
    const { driver } = this.#deps;
    const boots = snapshot_mode === "filesystem" && driver.capabilities.runsGuests;
    const guest = toGuestSpec(spec);
    return boots ? toSaveSize(snapshotBytes(guest)) : estimateSave(driver, sandbox_id, guest);
  }

  async #take(job: JobRecord, spec: SandboxRequest, signal: AbortSignal): Promise<DriverSnapshot> {
    const { sandboxes, space, templatesDir } = this.#deps;
    const { sandbox_id: sandboxId = "", resource_id: id, snapshot_mode } = job;
    const reservation = await space.reserve((await this.#measure(job, spec)).newBytes, "snapshot");
    try {
      const dir = join(templatesDir, id);
      const isDiskOnly = snapshot_mode === "filesystem";
      return await sandboxes.snapshot(sandboxId, {
        snapshotId: id,
        dir,
        isDiskOnly,
        described: spec.saved_volumes,
        signal,
      });
    } finally {
      reservation.release();
    }
  }

  #steps(job: JobRecord, signal: AbortSignal): CommitSteps {
    return {
      signal,
      enter: (phase, progress, change) => this.#enter(job, phase, progress, change),
      say: (message, level = "info") => this.#say(job, level, message),
    };
  }

  async #commit(job: JobRecord, signal: AbortSignal): Promise<void> {
    await commitSandbox(this.#deps, job, this.#steps(job, signal));
    await this.#handOver(job);
  }

  async #deliver(job: JobRecord, signal: AbortSignal): Promise<void> {
    await deliver(this.#deps, job, this.#steps(job, signal));
    await this.#finish(job);
  }

  /** The template's leader continues from here. */
  async #handOver(job: JobRecord): Promise<void> {
    const { records } = this.#deps;
    const template = await records.read("template", job.resource_id);
    if (template?.job_id !== job.job_id) {
      throw new AppError("job_interrupted", "the operation was interrupted: try again");
    }
    await this.#enter(job, "DISTRIBUTING", undefined, {
      artifact_id: template.artifact_id ?? "",
      expected_node_count: template.desired_nodes.length,
      template_status: template.status,
      artifact_status: "READY",
    });
  }

  async #finishCreate(job: JobRecord, bytes: number): Promise<void> {
    const to = { from: "CREATING", event: "ready" } as const;
    const change = { rootfs_size_bytes_at_snapshot: bytes };
    await changeStatus(this.#deps, job.resource_id, to, change);
    await this.#finish(job);
  }

  async #rollback(job: JobRecord, signal: AbortSignal): Promise<void> {
    const { records, catalog, sandboxes, replicas, refs, space } = this.#deps;
    const { resource_id: id, sandbox_id: sandboxId = "" } = job;
    signal.throwIfAborted();
    await this.#enter(job, "ROLLBACK_PREPARING");
    const { info } = sandboxes.running(sandboxId);
    await space.assertWritable();
    // Reads from a quorum, because a deletion may have begun that this node does not know.
    const known = await records.read("template", id);
    const held = [...catalog.list("replica", { id })].flatMap(({ value }) => value ?? []);
    assertMayRollback(known, info, held);
    const snapshot = replicas.snapshot(id);
    if (snapshot === undefined) {
      const why = replicas.whyUnusable(id) ?? "they are not on this node";
      throw new AppError("template_has_no_ready_replica", `the files of ${id}: ${why}`);
    }
    const past = records
      .index(ROLLBACKS_BY_SANDBOX)
      .list(sandboxId)
      .map((job) => job.sandbox_gen ?? 0);
    const generation = Math.max(refs.nextGeneration(sandboxId), Math.max(0, ...past) + 1);
    const from_id = info.snapshot_id ?? info.template_id;
    await this.#enter(job, "ROLLBACK_DRIVING", undefined, { sandbox_gen: generation, from_id });
    const onRestored = () => this.#enter(job, "ROLLBACK_RECOVERING");
    const order = { snapshotId: id, snapshot, generation, signal, onRestored };
    const after = await this.#deps.starts.rollBack(sandboxId, order, this.#warnAboutMain(job));
    const took = Math.round(after.timings["running_ms"] ?? 0);
    this.#say(job, "info", `${sandboxId} runs on ${id} again, after ${took} ms`);
    await this.#finish(job);
  }

  /** A main command that cannot start stays pending with its error, as after a boot. */
  #warnAboutMain = (job: JobRecord) => (error: unknown) =>
    this.#say(job, "warn", `the main command did not start: ${errorText(error)}`);

  /** Settles an operation after a restart. The files on the disk show whether it succeeded. */
  async #settle(job: JobRecord): Promise<void> {
    const { replicas, sandboxes } = this.#deps;
    const { resource_id: id, sandbox_id: sandboxId = "" } = job;
    if (job.operation === "COMMIT") return this.#handOver(job);
    // Its disk may have come back since the last periodic check.
    if (replicas.whyUnusable(id) !== undefined) await replicas.recheck();
    const snapshot = replicas.snapshot(id);
    if (job.operation === "SNAPSHOT_CREATE") {
      // The local row exists only for complete files. The replica may be FAILED from a read error.
      if (snapshot !== undefined) return this.#finishCreate(job, snapshot.bytes);
      const why = replicas.whyUnusable(id);
      if (why !== undefined) throw new ResultUnknown(`${id} is kept but not usable now: ${why}`);
    } else {
      const { info } = sandboxes.running(sandboxId);
      const hasMoved = job.from_id !== id || job.phase === "ROLLBACK_RECOVERING";
      if (job.from_id !== undefined && hasMoved && info.snapshot_id === id) {
        await this.#deps.starts.completeRollback(sandboxId).catch(this.#warnAboutMain(job));
        return this.#finish(job);
      }
    }
    throw new AppError("job_interrupted", "the operation was interrupted: try again");
  }

  /** A job stays with the node that had its sandbox, and must not report that sandbox as gone. */
  async #explainMove({ sandbox_id: id = "" }: JobRecord, error: unknown): Promise<unknown> {
    if (!isAppError(error, "sandbox_not_found")) return error;
    const { gate } = this.#deps.sandboxes;
    (await gate.enter(id))();
    const nodeId = gate.movedTo(id);
    if (nodeId === undefined) return error;
    return new AppError("move_in_progress", `sandbox ${id} has just moved to ${nodeId}: try again`);
  }

  async #fail(job: JobRecord, cause: unknown): Promise<void> {
    const { records, replicas, folders, templatesDir } = this.#deps;
    const error = await this.#explainMove(job, cause);
    const id = job.resource_id;
    this.#say(job, "error", errorText(error));
    if (job.operation === "SNAPSHOT_CREATE") {
      // Deletes only a snapshot that was never READY.
      const known = await records.read("template", id);
      const isPartial = known === undefined || known.status === "CREATING";
      // A complete snapshot that can't be read now is kept, see own-snapshots.ts.
      if (isPartial && replicas.whyUnusable(id) === undefined) {
        await replicas.discard(id);
        await folders.remove(join(templatesDir, id));
      }
    }
    await failSandboxJob(this.#deps, job, error);
    this.#times.forget(job.job_id);
  }

  async #enter(
    job: JobRecord,
    phase: JobPhase,
    progress?: number,
    change: Partial<JobRecord> = {},
  ): Promise<void> {
    const at = this.#now();
    const { facts, records } = this.#deps;
    const next = await records.update("job", job.job_id, (current) =>
      current === undefined || !isActiveJob(current)
        ? undefined
        : {
            ...enterPhase(current, phase, at),
            ...(progress === undefined ? {} : { progress: Math.max(current.progress, progress) }),
            worked_by: facts.nodeId,
            workers: [facts.nodeId],
            ...change,
          },
    );
    if (next === undefined || !isActiveJob(next)) {
      throw new AppError("job_not_active", `operation ${job.job_id} has ended`);
    }
    this.#say(job, "info", `phase ${phase}`);
  }

  async #finish(job: JobRecord): Promise<void> {
    const at = this.#now();
    await this.#deps.records.update("job", job.job_id, (current) =>
      current === undefined || !isActiveJob(current)
        ? undefined
        : { ...finishJob(current, at), template_status: "READY" },
    );
    this.#times.forget(job.job_id);
  }

  #say(job: JobRecord, level: "info" | "warn" | "error", message: string): void {
    this.#deps.jobLog.append(job.job_id, level, message);
  }

  #now(): string {
    return timestampNow(this.#deps.clock);
  }
}

const cancelledBy = (job: JobRecord): AppError =>
  new AppError("job_cancelled", `the job was cancelled by ${job.cancelled_by ?? "an operator"}`);
