/**
 * Works on every active job whose template this node leads. `reconcile` checks all active jobs at
 * the start, when a job or a leadership changes, and on a slow timer, so that no job stays RUNNING
 * without a worker.
 */
import PQueue from "p-queue";
import {
  AppError,
  isActiveJob,
  isAppError,
  isTemplateJob,
  parseReservedBuild,
  type JobRecord,
  type RegistryCredentials,
} from "../../../domain/index.ts";
import type { Lease } from "../../../gossip/index.ts";
import { JobTimes } from "../jobs/job-record.ts";
import { endWith, isLeftToOthers } from "./job-capacity.ts";
import { JobRun, cancelled, type BuildDeps } from "./job-run.ts";

interface Running {
  readonly abort: AbortController;
  readonly done: Promise<void>;
}

/** Reasons to stop a run and leave the job to the next leader, which may be this node. */
const PARKED = new Set(["daemon_draining", "leadership_lost", "fenced", "no_quorum"]);
/** Pause after a run was stopped for lack of a quorum. */
const RETRY_MS = 2_000;

/** Reports whether the steps of a build are still to come. */
const awaitsSteps = (job: JobRecord): boolean =>
  parseReservedBuild(job) !== undefined && job.cancel_requested !== true;

export class BuildsWorker {
  readonly #deps: BuildDeps;
  readonly #running = new Map<string, Running>();
  /** Jobs that may be active. Events come by the thousand when a node joins, and skip the rest. */
  readonly #open = new Set<string>();
  readonly #times: JobTimes;
  readonly #credentials = new Map<string, RegistryCredentials>();
  readonly #slots: PQueue;
  readonly #unsubscribe: (() => void)[] = [];
  readonly #stop = new AbortController();

  constructor(deps: BuildDeps) {
    this.#deps = deps;
    this.#times = new JobTimes(deps.clock);
    this.#slots = new PQueue({ concurrency: deps.concurrency });
  }

  /** Follows jobs and leaderships from now on. */
  start(): void {
    const { catalog, leases } = this.#deps;
    this.#unsubscribe.push(
      catalog.subscribe((entry) => {
        if (entry.kind !== "job") return;
        if (entry.value === undefined) this.#forget(entry.id);
        this.#open.add(entry.id);
        this.#checkOpen();
      }),
      leases.onOpportunity(() => this.#checkOpen()),
    );
    this.reconcile();
  }

  /** Keeps credentials in memory until the job ends. They are never stored. */
  keepCredentials(jobId: string, credentials: RegistryCredentials): void {
    this.#credentials.set(jobId, credentials);
  }

  /** Returns the credentials for the node that works on the job. */
  getCredentials(jobId: string): RegistryCredentials | undefined {
    return this.#credentials.get(jobId);
  }

  get activeCount(): number {
    return this.#running.size;
  }

  reconcile(): void {
    for (const job of this.#deps.records.list("job")) this.#open.add(job.job_id);
    this.#checkOpen();
  }

  #checkOpen(): void {
    if (this.#stop.signal.aborted) return;
    for (const id of [...this.#open].sort()) {
      const job = this.#deps.records.get("job", id);
      if (job === undefined || !isTemplateJob(job)) {
        this.#open.delete(id);
        continue;
      }
      if (!isActiveJob(job)) {
        this.#open.delete(id);
        this.#credentials.delete(job.job_id);
        this.#times.forget(job.job_id);
        continue;
      }
      this.#times.see(job.job_id);
      const running = this.#running.get(job.job_id);
      if (running === undefined) {
        if (awaitsSteps(job) && this.#times.leftMs(job) > 0) continue;
        if (!isLeftToOthers(job, this.#deps.nodes)) this.#start(job);
      } else if (job.cancel_requested === true) running.abort.abort(cancelled(job));
    }
  }

  /** Resolves when this node has finished its work on the job. */
  async settled(jobId: string): Promise<void> {
    await this.#running.get(jobId)?.done;
  }

  /**
   * Stops work on every job. Its record stays RUNNING in its phase, and the next leader continues.
   */
  async stop(): Promise<void> {
    const reason = new AppError("daemon_draining", "the daemon is stopping");
    this.#stop.abort(reason);
    for (const unsubscribe of this.#unsubscribe) unsubscribe();
    for (const { abort } of this.#running.values()) abort.abort(reason);
    await Promise.all([...this.#running.values()].map(({ done }) => done));
  }

  #forget(jobId: string): void {
    this.#credentials.delete(jobId);
    this.#times.forget(jobId);
    this.#deps.facts.put("job-progress", jobId, undefined, { sync: false }).catch(() => undefined);
  }

  #start(job: JobRecord): void {
    const { leases, clock, log } = this.#deps;
    const abort = new AbortController();
    const { job_id: jobId, template_id: templateId } = job;
    const done = leases
      .use(templateId, (lease) => this.#run(jobId, abort, lease))
      .then(() => undefined)
      .catch((error: unknown) => {
        if (!isAppError(error) || !PARKED.has(error.code)) {
          log.warn("work on a job could not begin", { job_id: jobId, err: error });
        }
        clock.after(RETRY_MS, () => this.reconcile());
      })
      .finally(() => this.#running.delete(jobId));
    this.#running.set(jobId, { abort, done });
  }

  async #run(jobId: string, abort: AbortController, lease: Lease): Promise<void> {
    const { clock, records, log, leases, nodes } = this.#deps;
    const job = records.get("job", jobId);
    if (job === undefined) return;
    const signal = AbortSignal.any([abort.signal, lease.signal]);
    const deadline = clock.after(this.#times.leftMs(job), () => {
      const minutes = Math.round(
        (Date.parse(job.deadline_at) - Date.parse(job.created_at)) / 60_000,
      );
      abort.abort(
        new AppError("job_deadline_exceeded", `the job did not end within ${minutes} minutes`),
      );
    });
    const run = new JobRun(this.#deps, {
      jobId,
      lease,
      signal,
      credentials: await this.#findCredentials(job),
    });
    try {
      await this.#slots.add(() => run.drive());
    } catch (thrown) {
      // When a step was aborted, the reason for the abort matters, not the error that it caused.
      const error: unknown = signal.aborted ? signal.reason : thrown;
      if (isAppError(error) && PARKED.has(error.code)) throw error;
      if (await run.leave(error)) return await leases.release(job.template_id);
      log.warn("job failed", { job_id: jobId, template_id: job.template_id, err: error });
      // Removes scratch files before the job ends, because a finished job leaves nothing behind.
      await this.#dropScratch(jobId);
      const latest = records.get("job", jobId) ?? job;
      await run.fail(endWith(latest, error, nodes), this.#stop.signal);
    } finally {
      deadline.cancel();
      await this.#dropScratch(jobId);
      const ended = records.get("job", jobId);
      if (ended !== undefined && !isActiveJob(ended)) this.#deps.onJobEnd(ended);
    }
  }

  /** Never fails, because the job has to end. What stays is removed later as an orphan. */
  async #dropScratch(jobId: string): Promise<void> {
    await this.#deps.dropScratch(jobId).catch((error: unknown) => {
      this.#deps.log.warn("a job's scratch files are not removed", { job_id: jobId, err: error });
    });
  }

  /**
   * Returns this node's credentials for the job, or requests them from the node that received them.
   */
  async #findCredentials(job: JobRecord): Promise<RegistryCredentials | undefined> {
    const own = this.#credentials.get(job.job_id);
    if (own !== undefined || job.request?.registry_username === undefined) return own;
    try {
      return await this.#deps.fetchCredentials(job);
    } catch (error) {
      this.#deps.log.warn("registry credentials could not be fetched", {
        job_id: job.job_id,
        err: error,
      });
      return undefined;
    }
  }
}
