/**
 * Works on every active job whose template this node leads. All active jobs are checked at
 * the start, when a leadership changes, and on a slow timer, so that no job stays RUNNING
 * without a worker.
 */
import {
  AppError,
  FairSlots,
  cancelledError,
  isActiveJob,
  isTemplateJob,
  parseReservedBuild,
  parseStoredBuild,
  timeLimitMs,
  type JobRecord,
  type RegistryCredentials,
  suspendedError,
} from "../../../domain/index.ts";
import type { Leadership } from "../../../gossip/index.ts";
import { JobTimes } from "../jobs/job-record.ts";
import { RESYNC_MS, type WorkQueue } from "../../../system/work/work-queue.ts";
import type { WorkQueues } from "../../../system/work/work-queues.ts";
import { activeJobIds } from "../records/records.ts";
import { isLeftToOthers } from "./job-capacity.ts";
import { endFailedRun } from "./job-failure.ts";
import { JobRun, type BuildDeps } from "./job-run.ts";
import { runJobSteps } from "./job-steps.ts";
import { JobTurn } from "./job-turn.ts";
import { type ResolvedSourceDeps, toResolvedSource } from "./resolved-source.ts";

/** Reports whether the steps of a build are still to come. */
const awaitsSteps = (job: JobRecord): boolean =>
  parseReservedBuild(job) !== undefined && job.cancel_requested !== true;

/**
 * Jobs that may wait for a long time must not keep the others waiting. A step's command may sleep,
 * and a template's job holds its slot while it waits for the jobs of its variants.
 */
function toSlotKind(job: JobRecord): string {
  const stages = parseStoredBuild(job)?.stages ?? [];
  const runsCommands = stages.some(({ steps }) => steps.some(({ type }) => type === "run"));
  return [runsCommands, job.variant_of !== undefined].join();
}

/** When the queue stops, each job stays RUNNING in its phase, and the next leader continues. */
export class BuildsWorker {
  readonly #deps: BuildDeps & ResolvedSourceDeps;
  readonly queue: WorkQueue;
  /** Active jobs. Events come by the thousand when a node joins, and skip the rest. */
  readonly #open = new Set<string>();
  /** Limits the time in which the steps of a reserved build must come. */
  readonly #times: JobTimes;
  readonly #credentials = new Map<string, RegistryCredentials>();
  /** By `toSlotKind`. */
  readonly #slots = new Map<string, FairSlots>();
  readonly #stop = new AbortController();

  constructor(deps: BuildDeps & ResolvedSourceDeps & { readonly queues: WorkQueues }) {
    this.#deps = deps;
    this.#times = new JobTimes(deps.clock);
    const { catalog, records, leaderships, projectSuspensions } = deps;
    this.queue = deps.queues.create({
      name: "builds",
      resyncMs: RESYNC_MS,
      // A job holds its leadership while it waits for a slot.
      concurrency: Infinity,
      watch: () => [
        catalog.subscribe((entry) => entry.kind === "job" && this.#follow(entry.id)),
        ...(projectSuspensions
          ? [projectSuspensions.onChange((name) => this.#followProject(name))]
          : []),
        leaderships.onOpportunity(() => {
          for (const id of this.#open) if (!this.queue.running(id)) this.queue.hurry(id);
        }),
        () => this.#stop.abort(new AppError("daemon_draining", "the daemon is stopping")),
      ],
      list: () => activeJobIds(records),
      isDue: (id) => this.#isDue(id),
      run: (id, signal) => {
        const job = records.get("job", id);
        return (
          job && leaderships.use(job.template_id, (leadership) => this.#run(id, signal, leadership))
        );
      },
    });
  }

  /** Keeps credentials in memory until the job ends. They are never stored. */
  keepCredentials(jobId: string, credentials: RegistryCredentials): void {
    this.#credentials.set(jobId, credentials);
  }

  /** Returns the credentials for the node that works on the job. */
  getCredentials(jobId: string): RegistryCredentials | undefined {
    return this.#credentials.get(jobId);
  }

  isBuilding = (project: string): boolean =>
    this.#listJobs(project).some(({ job_id }) => this.queue.running(job_id) !== undefined);

  #listJobs = (project: string): JobRecord[] =>
    [...this.#open]
      .flatMap((id) => this.#deps.records.get("job", id) ?? [])
      .filter((job) => job.project === project);

  #isSuspended = (job: JobRecord): boolean =>
    job.cancel_requested !== true && this.#deps.projectSuspensions?.isSuspended(job) === true;

  #followProject(project: string): void {
    for (const job of this.#listJobs(project)) {
      if (this.#isSuspended(job)) this.queue.abort(job.job_id, suspendedError(project));
      else this.queue.add(job.job_id);
    }
  }

  #follow(id: string): void {
    const job = this.#deps.records.get("job", id);
    if (job !== undefined && isActiveJob(job)) {
      if (job.cancel_requested === true) this.queue.abort(id, cancelledError(job));
      return this.queue.add(id);
    }
    this.#open.delete(id);
    this.#credentials.delete(id);
    this.#times.forget(id);
    if (job !== undefined) return;
    this.#deps.facts.put("job-progress", id, undefined, { sync: false }).catch(() => undefined);
  }

  #isDue(id: string): boolean {
    const job = this.#deps.records.get("job", id);
    if (job === undefined || !isTemplateJob(job) || !isActiveJob(job)) return false;
    this.#open.add(id);
    this.#times.see(id);
    if (this.#isSuspended(job)) return false;
    if (awaitsSteps(job) && this.#times.leftMs(job) > 0) return false;
    return !isLeftToOthers(job, this.#deps.nodes);
  }

  async #run(jobId: string, aborted: AbortSignal, leadership: Leadership): Promise<void> {
    const { clock, records, nodes } = this.#deps;
    const job = records.get("job", jobId);
    if (job === undefined) return;
    const signal = AbortSignal.any([aborted, leadership.signal]);
    const limitMs = timeLimitMs(job);
    const tooLate = `the job did not end within ${Math.round(limitMs / 60_000)} minutes`;
    const turn = new JobTurn({
      nodeId: nodes.self,
      clock,
      slots: this.#slots.getOrInsertComputed(
        toSlotKind(job),
        () => new FairSlots(this.#deps.concurrency),
      ),
      project: job.project,
      signal,
      limitMs,
      workedMs: job.worked_ms ?? 0,
      onDeadline: () => this.queue.abort(jobId, new AppError("job_deadline_exceeded", tooLate)),
      onWait: (wait) => run.showWait(wait),
    });
    const source = toResolvedSource(this.#deps, () => records.get("job", jobId) ?? job);
    const deps = { ...this.#deps, source };
    const run: JobRun = new JobRun(deps, {
      jobId,
      leadership,
      signal,
      turn,
      credentials: await this.#findCredentials(job),
    });
    try {
      await runJobSteps(run);
    } catch (error) {
      await endFailedRun(run, job, error, this.#stop.signal);
    } finally {
      await run.dropScratch();
      const ended = records.get("job", jobId);
      if (ended !== undefined && !isActiveJob(ended)) this.#deps.onJobEnd(ended);
    }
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
