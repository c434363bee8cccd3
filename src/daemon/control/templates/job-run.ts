/**
 * One run of a template's job under one leadership: what all steps of the run share. Every record
 * is written under the leadership, so a run that has lost its leadership can't change anything.
 */
import {
  AppError,
  type BuiltArtifact,
  type CreateFromImageRequest,
  type ImageSource,
  type JobPhase,
  type JobRecord,
  type RegistryCredentials,
  type Waiter,
  isActiveJob,
  timeLimitMs,
  timestampNow,
} from "../../../domain/index.ts";
import type { Leadership } from "../../../gossip/index.ts";
import type { Artifacts, InjectionPlan } from "../artifacts/artifacts.ts";
import type { Builder } from "../artifacts/builder.ts";
import type { StepBuilds } from "../builds/step-builds.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { SpaceWaits } from "../disk/space-waits.ts";
import type { JobLog } from "../jobs/job-log.ts";
import { enterPhase, logKeepers } from "../jobs/job-record.ts";
import type { TemplateQuota } from "../quotas/template-quota.ts";
import { ledRecords, type Records } from "../records/records.ts";
import { leftToOthers } from "./job-capacity.ts";
import type { JobTurn, ReportedWait } from "./job-turn.ts";
import { createProgress, type ProgressReporter } from "./progress.ts";
import type { Variants } from "./variants.ts";

export interface BuildDeps extends NodeDeps<
  "clock" | "log" | "catalog" | "records" | "facts" | "nodes" | "leaderships" | "projectSuspensions"
> {
  readonly templateQuota: Pick<TemplateQuota, "within">;
  /**
   * Fetches the registry credentials from the node that received the request.
   * @throws AppError peer_unreachable
   */
  readonly fetchCredentials: (job: JobRecord) => Promise<RegistryCredentials | undefined>;
  readonly source: ImageSource;
  readonly artifacts: Artifacts;
  readonly spaceWaits: Pick<SpaceWaits, "run">;
  readonly jobLog: JobLog;
  readonly variants: Pick<Variants, "completeForJob">;
  readonly concurrency: number;
  /** Creates and returns the job's scratch folder. */
  readonly scratchDir: (jobId: string) => Promise<string>;
  readonly dropScratch: (jobId: string) => Promise<void>;
  /** @throws AppError ca_invalid, envd_missing */
  readonly planInjection: (request: CreateFromImageRequest) => Promise<InjectionPlan>;
  readonly onJobEnd: (job: JobRecord) => void;
  /** Absent where no guests run. */
  readonly steps?: StepBuilds;
}

export const addWorker = ({ workers = [] }: JobRecord, nodeId: string): string[] => [
  ...new Set([...workers, nodeId]),
];

interface RunInput {
  readonly jobId: string;
  readonly leadership: Leadership;
  readonly signal: AbortSignal;
  readonly turn: JobTurn;
  readonly credentials: RegistryCredentials | undefined;
}

export class JobRun {
  readonly deps: BuildDeps;
  readonly jobId: string;
  readonly leadership: Leadership;
  readonly signal: AbortSignal;
  readonly turn: JobTurn;
  readonly credentials: RegistryCredentials | undefined;
  /** Writes under the run's leadership. */
  readonly records: Records;
  readonly progress: ProgressReporter;
  /** Phase that was last logged. A phase is entered again to add details to the record. */
  #loggedPhase: JobPhase | undefined;
  readonly #loggedWaits = new Set<string>();

  constructor(deps: BuildDeps, { jobId, leadership, signal, turn, credentials }: RunInput) {
    this.deps = deps;
    this.jobId = jobId;
    this.leadership = leadership;
    this.signal = signal;
    this.turn = turn;
    this.credentials = credentials;
    this.records = ledRecords(deps.records, leadership);
    this.progress = createProgress({ facts: deps.facts, clock: deps.clock, jobId });
  }

  /** Names this run in the record of an artifact that it builds. */
  get builder(): Builder {
    const { templateId, epoch } = this.leadership;
    return { node_id: this.deps.facts.nodeId, template_id: templateId, epoch };
  }

  now(): string {
    return timestampNow(this.deps.clock);
  }

  /** Adds a line to the job's log. */
  log(level: "info" | "warn" | "error", message: string): void {
    this.deps.jobLog.append(this.jobId, level, message);
  }

  /** Stores the job's phase, together with other fields. @throws AppError job_not_active */
  async enter(phase: JobPhase, change: Partial<JobRecord> = {}): Promise<void> {
    const worked_ms = this.turn.workedMs;
    const job = await this.records.update("job", this.jobId, (current) => {
      if (current === undefined || !isActiveJob(current)) return undefined;
      return { ...enterPhase(current, phase, this.now()), worked_ms, ...change };
    });
    if (job === undefined || !isActiveJob(job)) {
      throw new AppError("job_not_active", `job ${this.jobId} has ended`);
    }
    if (phase !== this.#loggedPhase) this.log("info", `phase ${phase}`);
    this.#loggedPhase = phase;
  }

  /** Stores that the artifact is finished, so that a later run continues from there. */
  storeArtifact({ artifact, fresh }: BuiltArtifact): Promise<void> {
    return this.enter("GENERATING_JSON", {
      artifact_status: "READY",
      artifact_fresh: fresh,
      ...(fresh && { artifact_bytes: artifact.data_bytes }),
    });
  }

  /** Repeats a conversion when the node has room for it, unless another node has room now. */
  convert<T>(work: (waiter: Waiter) => Promise<T>): Promise<T> {
    const { spaceWaits, nodes } = this.deps;
    const { jobId, turn, signal } = this;
    const job = this.records.get("job", jobId);
    return turn.withWaiter((waiter) =>
      spaceWaits.run(
        async () => {
          const result = await work(waiter);
          // The work may have ended with the result of the job for which it waited.
          await waiter.resume();
          return result;
        },
        {
          signal,
          waiter,
          limitMs: job === undefined ? 0 : timeLimitMs(job),
          writtenBytes: this.progress.writtenBytes,
          hasAlternative: (error) =>
            leftToOthers(this.records.get("job", jobId), error, nodes) !== undefined,
        },
      ),
    );
  }

  /** Never fails, because the job has to end. What stays is removed later as an orphan. */
  async dropScratch(): Promise<void> {
    const { deps, jobId } = this;
    await deps.dropScratch(jobId).catch((error: unknown) => {
      deps.log.warn("a job's scratch files are not removed", { job_id: jobId, err: error });
    });
  }

  /** Shows a wait in the job's progress, and once in its log. */
  showWait(wait: ReportedWait | undefined): void {
    this.progress.wait(wait);
    // The progress has the wait even if the log cannot.
    if (wait !== undefined) this.#logWait(wait).catch(() => undefined);
  }

  async #logWait({ reason, message, limit }: ReportedWait): Promise<void> {
    const { facts } = this.deps;
    const { jobId } = this;
    const job = this.records.get("job", jobId);
    const key = limit?.registry ?? message;
    if (job === undefined || this.#loggedWaits.has(key)) return;
    this.#loggedWaits.add(key);
    // A log is read only from the nodes that the job names. Only the clients of builds show the log
    // instead of the progress, so a queue of pulls costs no writes of records.
    if (!logKeepers(job, facts.nodeId).includes(facts.nodeId)) {
      if (job.build === undefined) return;
      await this.records.update(
        "job",
        jobId,
        (current) => current && { ...current, workers: addWorker(current, facts.nodeId) },
      );
    }
    const isUsual = reason === "slot" || reason === "conversion";
    this.log(isUsual ? "info" : "warn", message);
  }
}
