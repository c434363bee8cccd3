/**
 * Runs a template's job under one leadership, from the phase in its record to the end. Every record
 * is written under the leadership, so a run that has lost its leadership can't change anything.
 */
import {
  AppError,
  type ArtifactRecord,
  type CreateFromImageRequest,
  type ImageSource,
  type JobPhase,
  type JobRecord,
  type RegistryCredentials,
  type ResolvedImage,
  type Waiter,
  backoffMs,
  errorText,
  imageInfo,
  isActiveJob,
  isAppError,
  needsOwnBoot,
  parseReservedBuild,
  isRegistryImage,
  timeLimitMs,
  timestampNow,
  toErrorCode,
  toGuestSpec,
} from "../../../domain/index.ts";
import type { Leadership } from "../../../gossip/index.ts";
import type { Artifacts, InjectionPlan } from "../artifacts/artifacts.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { SpaceWaits } from "../disk/space-waits.ts";
import type { JobLog } from "../jobs/job-log.ts";
import { enterPhase, failJob, logKeepers } from "../jobs/job-record.ts";
import { toNewTemplate, type TemplateQuota } from "../quotas/template-quota.ts";
import { findReach } from "../records/project-reach.ts";
import { ledRecords, listReplicas, type Records } from "../records/records.ts";
import type { StepBuilds } from "../builds/step-builds.ts";
import { makeFromSteps } from "./job-steps.ts";
import { listJobCandidates, toPlatform, tryArchitectures } from "./platforms.ts";
import { claimTemplate, dropLateRedo } from "./redo.ts";
import { claimTags, claimTemplateName } from "./tags.ts";
import {
  requestRedo,
  awaitReplicas,
  defineTemplate,
  planRedo,
  registerReplicas,
  requireRequest,
  type JobSteps,
} from "./job-replicas.ts";
import { afterFailure } from "./job-failure.ts";
import { defineImported, sourceIsGone } from "./job-import.ts";
import { leftToOthers } from "./job-capacity.ts";
import { recordedSource } from "./job-source.ts";
import type { JobTurn, ReportedWait } from "./job-turn.ts";
import { createProgress, type ProgressReporter } from "./progress.ts";
import { Variants } from "./variants.ts";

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

export const cancelled = (job: Pick<JobRecord, "cancelled_by">): AppError =>
  new AppError("job_cancelled", `the job was cancelled by ${job.cancelled_by ?? "an operator"}`);

/** Limit of runs. A job that never ends probably crashes the daemon each time. */
const MAX_RUNS = 8;

const addWorker = ({ workers = [] }: JobRecord, nodeId: string): string[] => [
  ...new Set([...workers, nodeId]),
];

export interface RunInput {
  readonly jobId: string;
  readonly leadership: Leadership;
  readonly signal: AbortSignal;
  readonly turn: JobTurn;
  readonly credentials: RegistryCredentials | undefined;
}

export class JobRun {
  readonly #deps: BuildDeps;
  readonly #records: Records;
  readonly #input: RunInput;
  /** Phase that was last logged. A phase is entered again to add details to the record. */
  #loggedPhase: JobPhase | undefined;
  readonly #loggedWaits = new Set<string>();
  readonly #progress: ProgressReporter;

  constructor(deps: BuildDeps, input: RunInput) {
    this.#deps = deps;
    this.#input = input;
    this.#records = ledRecords(deps.records, input.leadership);
    this.#progress = createProgress({ ...deps, jobId: input.jobId });
  }

  get #steps(): JobSteps {
    return {
      ...this.#deps,
      records: this.#records,
      enter: (jobId, phase, change) => this.#enter(jobId, phase, change),
      // A template's name does not belong to the template's leadership.
      claimName: async (job, template) => {
        const { records } = this.#deps;
        await claimTags(records, job, this.#now());
        return claimTemplateName(records, job, template, this.#now());
      },
      now: () => this.#now(),
    };
  }

  #now(): string {
    return timestampNow(this.#deps.clock);
  }

  async #enter(
    jobId: string,
    phase: JobPhase,
    change: Partial<JobRecord> = {},
  ): Promise<JobRecord> {
    const worked_ms = this.#input.turn.workedMs;
    const job = await this.#records.update("job", jobId, (current) =>
      current === undefined || !isActiveJob(current)
        ? undefined
        : { ...enterPhase(current, phase, this.#now()), worked_ms, ...change },
    );
    if (job === undefined || !isActiveJob(job)) {
      throw new AppError("job_not_active", `job ${jobId} has ended`);
    }
    if (phase !== this.#loggedPhase) this.#deps.jobLog.append(jobId, "info", `phase ${phase}`);
    this.#loggedPhase = phase;
    return job;
  }

  /** Shows a wait in the job's progress, and once in its log. */
  showWait(wait: ReportedWait | undefined): void {
    this.#progress.wait(wait);
    // The progress has the wait even if the log cannot.
    if (wait !== undefined) this.#logWait(wait).catch(() => undefined);
  }

  async #logWait({ reason, message, limit }: ReportedWait): Promise<void> {
    const { jobLog, facts } = this.#deps;
    const { jobId } = this.#input;
    const job = this.#records.get("job", jobId);
    const key = limit?.registry ?? message;
    if (job === undefined || this.#loggedWaits.has(key)) return;
    this.#loggedWaits.add(key);
    // A log is read only from the nodes that the job names. Only the clients of builds show the log
    // instead of the progress, so a queue of pulls costs no writes of records.
    if (!logKeepers(job, facts.nodeId).includes(facts.nodeId)) {
      if (job.build === undefined) return;
      await this.#records.update(
        "job",
        jobId,
        (current) => current && { ...current, workers: addWorker(current, facts.nodeId) },
      );
    }
    const isUsual = reason === "slot" || reason === "conversion";
    jobLog.append(jobId, isUsual ? "info" : "warn", message);
  }

  /** @throws the error that ended the run early, or the signal's reason */
  async drive(): Promise<void> {
    const { turn } = this.#input;
    try {
      await turn.begin();
      await this.#driveInSlot();
    } finally {
      turn.end();
      this.#progress.end();
    }
  }

  async #driveInSlot(): Promise<void> {
    const { facts, jobLog } = this.#deps;
    const { jobId, signal } = this.#input;
    const records = this.#records;
    signal.throwIfAborted();
    // The catalog may lack writes of the previous leader.
    let job = await records.read("job", jobId);
    if (job === undefined || !isActiveJob(job)) return;
    const template = await records.read("template", job.template_id);
    if (await dropLateRedo(records, job, template)) return;
    if (job.cancel_requested === true) throw cancelled(job);
    // The previous leader had begun to fail the job, so no node makes replicas for it any more.
    if (job.operation !== "REDO" && template?.status === "FAILED" && template.job_id === jobId) {
      throw new AppError("job_interrupted", template.last_error || "the job has failed");
    }
    if (parseReservedBuild(job) !== undefined) {
      throw new AppError("job_deadline_exceeded", "the steps of the build were never sent");
    }
    if (job.runs - (job.no_room_on?.length ?? 0) - (job.suspended_runs ?? 0) >= MAX_RUNS) {
      throw new AppError(
        "job_interrupted",
        `the job was started ${job.runs} times and never finished`,
      );
    }
    const resumed = job.runs > 0;
    if (resumed) jobLog.startAt(jobId, Date.parse(job.updated_at));
    if (resumed) jobLog.append(jobId, "warn", `continued in phase ${job.phase}`);
    // A build streams from the pull, so every phase before the artifact begins there. Complete
    // blobs and artifacts are not fetched or built again.
    const started = {
      runs: job.runs + 1,
      worked_by: facts.nodeId,
      workers: addWorker(job, facts.nodeId),
    };
    const progress = this.#progress;
    if (job.operation === "COMMIT") job = await this.#enter(jobId, job.phase, started);
    else if (job.operation === "REDO") job = await this.#beginRedo(job, started, progress);
    else job = await this.#begin(job, started, progress);
    while (!(await this.#awaitReplicas(job))) {
      jobLog.append(
        jobId,
        "warn",
        "the only copy of the artifact was lost with its node: building it again",
      );
      job = await this.#build(job, {}, progress);
    }
    await this.#deps.variants.completeForJob(job, this.#input);
    await registerReplicas(this.#steps, jobId);
  }

  #awaitReplicas(job: JobRecord): Promise<boolean> {
    const { turn, signal } = this.#input;
    return turn.withWaiter((waiter) =>
      awaitReplicas(this.#steps, job, signal, this.#progress, waiter),
    );
  }

  /** Repeats a conversion when the node has room for it, unless another node has room now. */
  #convert<T>(work: (waiter: Waiter) => Promise<T>): Promise<T> {
    const { spaceWaits, nodes } = this.#deps;
    const { jobId, turn, signal } = this.#input;
    const job = this.#records.get("job", jobId);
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
          writtenBytes: this.#progress.writtenBytes,
          hasAlternative: (error) =>
            leftToOthers(this.#records.get("job", jobId), error, nodes) !== undefined,
        },
      ),
    );
  }

  /** Builds the artifact from its image, and then writes the record that requests its replicas. */
  async #build(
    job: JobRecord,
    started: Partial<JobRecord>,
    progress: ProgressReporter,
  ): Promise<JobRecord> {
    const { job_id: jobId, template_id: templateId } = job;
    const isRedo = job.operation === "REDO";
    // The job is an import, or uses a prepared request, so there is no image to build from.
    if (!isRedo && job.request === undefined) throw sourceIsGone(job);
    if (isRedo) assertBuildable(job, this.#records);
    await this.#enter(jobId, "PULLING", started);
    const made = await (job.build === undefined
      ? this.#convert((waiter) => this.#makeArtifact(jobId, waiter, progress))
      : this.#runSteps(jobId, progress));
    const isThere = this.#records.get("template", templateId) !== undefined;
    return this.#withinQuota(job, made.artifact, () =>
      isRedo && (isThere || job.of_template === true)
        ? requestRedo(this.#steps, job, made)
        : defineTemplate(this.#steps, jobId, made.artifact, made.fresh),
    );
  }

  /**
   * Runs the step after which the template counts for its project.
   * @throws AppError quota_exceeded
   */
  #withinQuota(
    job: JobRecord,
    artifact: ArtifactRecord | undefined,
    step: () => Promise<JobRecord>,
  ): Promise<JobRecord> {
    const template = this.#records.get("template", job.template_id);
    // It counts already, and a lowered limit must not prevent its repair.
    if (template !== undefined && template.artifact_released !== true) return step();
    const known = template && {
      project: template.project,
      memoryMib: toGuestSpec(template.request).memoryMib,
    };
    const wanted = {
      ...toNewTemplate(job, artifact?.data_bytes),
      ...known,
      // A build's start command is known only from its result, which may have inherited it.
      ...(needsOwnBoot({ start: artifact?.image_config?.start }) && { usesBase: false }),
      artifactId: artifact?.artifact_id,
    };
    return this.#deps.templateQuota.within(wanted, step);
  }

  async #begin(
    job: JobRecord,
    started: Partial<JobRecord>,
    progress: ProgressReporter,
  ): Promise<JobRecord> {
    const artifact = this.#finishedArtifact(job);
    if (artifact === undefined) return this.#build(job, started, progress);
    const phase = job.phase === "PULLING" ? "DISTRIBUTING" : job.phase;
    const entered = await this.#enter(job.job_id, phase, started);
    if (job.definition !== undefined) {
      return this.#withinQuota(job, artifact, () => defineImported(this.#steps, entered, artifact));
    }
    if (this.#records.get("template", job.template_id) !== undefined) return entered;
    return this.#withinQuota(job, artifact, () =>
      defineTemplate(this.#steps, job.job_id, artifact, job.artifact_fresh === true),
    );
  }

  /** Reuses the existing root filesystem. Builds it only if it is missing. */
  async #beginRedo(
    job: JobRecord,
    started: Partial<JobRecord>,
    progress: ProgressReporter,
  ): Promise<JobRecord> {
    const entered = await this.#enter(job.job_id, job.phase, started);
    // The request has done this already, to report a conflict at once.
    await claimTemplate(this.#records, job.template_id, job.job_id);
    const planned = await planRedo(this.#steps, entered);
    const template = this.#records.get("template", job.template_id);
    const artifact = this.#records.get("artifact", template?.artifact_id ?? "");
    const isThere = template !== undefined && this.#deps.artifacts.isAvailable(artifact);
    if (isThere) return this.#withinQuota(job, artifact, () => requestRedo(this.#steps, planned));
    return this.#build(planned, {}, progress);
  }

  /** Returns the job's artifact if it was finished, so that a resumed job continues from there. */
  #finishedArtifact(job: JobRecord): ArtifactRecord | undefined {
    if (["PULLING", "UNPACKING", "BUILDING_EXT4"].includes(job.phase)) return undefined;
    const artifact = this.#records.get("artifact", job.artifact_id ?? "");
    return artifact !== undefined && this.#deps.artifacts.isAvailable(artifact)
      ? artifact
      : undefined;
  }

  async #runSteps(jobId: string, progress: ProgressReporter) {
    const { credentials, signal, leadership } = this.#input;
    const deps = { ...this.#deps, source: this.#input.turn.wrap(this.#deps.source) };
    const made = await makeFromSteps(deps, this.#records.get("job", jobId), {
      credentials,
      signal,
      progress,
      builder: {
        node_id: this.#deps.facts.nodeId,
        template_id: leadership.templateId,
        epoch: leadership.epoch,
      },
      convert: (work) => this.#convert(work),
      enter: (phase, change) => this.#enter(jobId, phase, change),
    });
    await this.#enter(jobId, "GENERATING_JSON", {
      artifact_status: "READY",
      artifact_fresh: made.fresh,
      ...(made.fresh ? { artifact_bytes: made.artifact.data_bytes } : {}),
    });
    return made;
  }

  async #makeArtifact(
    jobId: string,
    waiter: Waiter,
    progress: ProgressReporter,
  ): Promise<{ artifact: ArtifactRecord; fresh: boolean }> {
    const { artifacts, jobLog } = this.#deps;
    const { signal, turn } = this.#input;
    const records = this.#records;
    const recorded = recordedSource(records, records.get("job", jobId));
    const request = recorded?.request ?? requireRequest(records.get("job", jobId));
    const image = await this.#resolve(jobId, request, turn.wrap(this.#deps.source));
    try {
      const injection = await this.#deps.planInjection(request);
      const found = artifacts.resolveSpec(image, request, injection, records.get("job", jobId));
      const spec = recorded?.resolveSpec(found) ?? found;
      jobLog.append(jobId, "info", `image ${image.reference} is ${image.digest}`);
      await this.#enter(jobId, "PULLING", {
        artifact_id: spec.artifactId,
        template_spec_fingerprint: spec.fingerprint,
        source_image_ref: image.reference,
        source_image_digest: image.digest,
        ...(image.indexDigest === undefined ? {} : { source_index_digest: image.indexDigest }),
        artifact_status: "BUILDING",
      });
      progress.layers(image);
      let phase: JobPhase = "PULLING";
      const entered: Promise<unknown>[] = [];
      const made = await artifacts.ensure(spec, image, request, injection, {
        signal,
        waiter,
        builder: {
          node_id: this.#deps.facts.nodeId,
          template_id: this.#input.leadership.templateId,
          epoch: this.#input.leadership.epoch,
        },
        onLog: (message) => jobLog.append(jobId, "info", message),
        onProgress: (state) => {
          progress.build(state);
          if (state.phase === phase) return;
          phase = state.phase;
          entered.push(this.#enter(jobId, phase).catch(() => undefined));
        },
      });
      await Promise.all(entered);
      await this.#enter(jobId, "GENERATING_JSON", {
        artifact_status: "READY",
        artifact_fresh: made.fresh,
        ...(made.fresh ? { artifact_bytes: made.artifact.data_bytes } : {}),
      });
      return made;
    } finally {
      await image.close();
    }
  }

  async #resolve(
    jobId: string,
    request: CreateFromImageRequest,
    source: ImageSource,
  ): Promise<ResolvedImage> {
    const { credentials, signal } = this.#input;
    if (request.registry_username !== undefined && credentials === undefined) {
      throw new AppError(
        "job_interrupted",
        "the node that received the registry's password is gone or was restarted, and passwords " +
          "are never stored: create the template again",
      );
    }
    const job = this.#records.get("job", jobId);
    const listedBy = job?.source_index_digest;
    return tryArchitectures(listJobCandidates(this.#deps, job), async (architecture) =>
      source.resolve(imageReference(job, request), {
        platform: toPlatform(architecture),
        scratchDir: await this.#deps.scratchDir(jobId),
        signal,
        reach: findReach(this.#records, job),
        rules: job?.pull_rules,
        ...(credentials === undefined ? {} : { credentials }),
        ...(listedBy === undefined ? {} : { listedBy }),
      }),
    );
  }

  /**
   * Returns true if the job is left to other nodes, because one of them may have enough disk space.
   */
  async leave(error: unknown): Promise<boolean> {
    const { jobLog, nodes } = this.#deps;
    const { jobId } = this.#input;
    if (leftToOthers(this.#records.get("job", jobId), error, nodes) === undefined) return false;
    const job = await this.#records.update("job", jobId, (current) =>
      leftToOthers(current, error, nodes),
    );
    if (job === undefined || job.no_room_on?.includes(nodes.self) !== true) return false;
    jobLog.append(jobId, "warn", `left to another node: ${errorText(error)}`);
    return true;
  }

  /** Leaves the job in its phase until its project is resumed. */
  async suspend(): Promise<void> {
    const { jobId } = this.#input;
    this.#deps.jobLog.append(jobId, "warn", "waiting for the resume of its suspended project");
    await this.#records.update("job", jobId, (job) =>
      job && isActiveJob(job)
        ? { ...job, suspended_runs: (job.suspended_runs ?? 0) + 1 }
        : undefined,
    );
  }

  /**
   * Ends the job as FAILED, and keeps trying while the record can't be written.
   * @throws the last error when the leadership has ended or `parked` is aborted
   */
  async fail(error: unknown, parked: AbortSignal): Promise<void> {
    const { clock, jobLog } = this.#deps;
    const { jobId, leadership } = this.#input;
    const message = errorText(error);
    const code = toErrorCode(error);
    jobLog.append(jobId, "error", message);
    for (let attempt = 1; ; attempt++) {
      try {
        await this.#settleFailure(jobId, message, code);
        return;
      } catch (cause) {
        if (!isAppError(cause) || !cause.row.retryable || !leadership.isValid()) throw cause;
        await clock.sleep(backoffMs({ firstMs: 200, maxMs: 10_000 }, attempt), { signal: parked });
      }
    }
  }

  async #settleFailure(jobId: string, message: string, code: string): Promise<void> {
    const { artifacts } = this.#deps;
    const records = this.#records;
    const job = records.get("job", jobId);
    if (job === undefined || !isActiveJob(job)) return;
    const at = this.#now();
    const isFresh = job.artifact_fresh === true;
    const replicas = listReplicas(this.#deps.catalog, job.template_id);
    const template = await records.update(
      "template",
      job.template_id,
      (current) => current && afterFailure(current, job, replicas, { message, at, isFresh }),
    );
    // A new artifact that no template uses is removed with the job.
    const isUseless = isFresh && (template === undefined || template.status === "FAILED");
    // Happens before the job's end is visible, because a finished job leaves nothing behind.
    if (isUseless && job.artifact_id !== undefined) {
      await records.update(
        "job",
        jobId,
        (current) => current && { ...current, artifact_released: true },
      );
      await artifacts.release(job.artifact_id, { isUrgent: true });
    }
    if (await dropLateRedo(records, job, template)) return;
    await records.update("job", jobId, (current) =>
      current === undefined || !isActiveJob(current)
        ? undefined
        : {
            ...failJob(
              current,
              code === "job_cancelled" ? "cancel" : "fail",
              { message, code },
              at,
            ),
            template_status: template?.status ?? "FAILED",
            artifact_status: records.get("artifact", job.artifact_id ?? "")?.status ?? "FAILED",
          },
    );
  }
}

/**
 * @throws AppError redo_not_allowed when the root filesystem is missing and must not be built again
 */
function assertBuildable(job: JobRecord, records: Records): void {
  const why =
    job.memory_only === true
      ? "the redo was limited to its memory"
      : (recordedSource(records, job) ?? job).request?.source_image_ref === undefined
        ? "source_image_ref is required to build it again"
        : "";
  if (why === "") return;
  throw new AppError(
    "redo_not_allowed",
    `no node that is up holds the root filesystem of ${job.template_id}, and ${why}`,
    { meta: { artifact_id: job.artifact_id } },
  );
}

/** A redo builds from the first build's image digest, wherever the tag points now. */
function imageReference(job: JobRecord | undefined, request: CreateFromImageRequest): string {
  const { source_image_ref: reference } = request;
  if (job?.operation !== "REDO" || !isRegistryImage(reference)) return reference;
  return imageInfo(reference, job.source_image_digest ?? "");
}
