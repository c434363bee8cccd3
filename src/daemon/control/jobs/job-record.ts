/** Changes to a job's record, as pure functions. */
import {
  PHASE_START_PERCENT,
  countedPhase,
  jobMachine,
  type Clock,
  type JobInfo,
  type JobPhase,
  type JobRecord,
} from "../../../domain/index.ts";

/** Clocks in a cluster never differ by this much. */
const CLOCKS_APART_MS = 24 * 60 * 60_000;

/**
 * Tracks the remaining time of jobs by this node's monotonic clock, from when it first saw each
 * job. The clock of the node that created the job may be hours off.
 */
export class JobTimes {
  readonly #clock: Clock;
  readonly #seenAt = new Map<string, number>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  see(jobId: string): void {
    if (!this.#seenAt.has(jobId)) this.#seenAt.set(jobId, this.#clock.monotonic());
  }

  forget(jobId: string): void {
    this.#seenAt.delete(jobId);
  }

  /** Milliseconds that the job may still take. */
  leftMs(job: JobRecord): number {
    const deadline = Date.parse(job.deadline_at);
    // No node has worked on the job for a long time.
    if (this.#clock.now() - deadline > CLOCKS_APART_MS) return 0;
    const now = this.#clock.monotonic();
    const sinceMs = now - (this.#seenAt.get(job.job_id) ?? now);
    return Math.max(0, deadline - Date.parse(job.created_at) - sinceMs);
  }
}

type NewJob =
  | "job_id"
  | "template_id"
  | "request_id"
  | "resource_type"
  | "resource_id"
  | "operation"
  | "instance_type"
  | "phase";

/**
 * Creates a PENDING job that no node has worked on. It may take `limitMs` milliseconds from `nowMs`
 * on.
 */
export function pendingJob(
  at: { readonly node: string; readonly nowMs: number; readonly limitMs: number },
  about: Pick<JobRecord, NewJob> & Partial<JobRecord>,
): JobRecord {
  const now = new Date(at.nowMs).toISOString();
  return {
    attempt_no: 1,
    status: "PENDING",
    progress: 0,
    error_message: "",
    expected_node_count: 0,
    ready_node_count: 0,
    failed_node_count: 0,
    template_status: "PENDING",
    artifact_status: "PENDING",
    runs: 0,
    phases: [],
    submitted_to: at.node,
    deadline_at: new Date(at.nowMs + at.limitMs).toISOString(),
    created_at: now,
    updated_at: now,
    ...about,
  };
}

/**
 * Moves the job to RUNNING in `phase`, and ends the phase before it at `at`. Changes nothing if the
 * job is already in that phase.
 */
export function enterPhase(job: JobRecord, phase: JobPhase, at: string): JobRecord {
  const status = jobMachine.next(
    job.job_id,
    job.status,
    job.status === "PENDING" ? "start" : "advance",
  );
  const last = job.phases.at(-1);
  const phases =
    last?.phase === phase && last.ended_at === undefined
      ? job.phases
      : [...closePhases(job, at), { phase, started_at: at }];
  return {
    ...job,
    status,
    phase,
    phases,
    progress: Math.max(job.progress, PHASE_START_PERCENT[countedPhase({ ...job, phase })]),
    updated_at: at,
  };
}

const closePhases = (job: JobRecord, at: string): JobRecord["phases"] =>
  job.phases.map((phase) => (phase.ended_at === undefined ? { ...phase, ended_at: at } : phase));

/** Ends the job successfully: status and phase READY, progress 100. */
export const finishJob = (job: JobRecord, at: string): JobRecord => ({
  ...job,
  status: jobMachine.next(job.job_id, job.status, "finish"),
  phase: "READY",
  phases: [...closePhases(job, at), { phase: "READY", started_at: at, ended_at: at }],
  progress: 100,
  error_message: "",
  updated_at: at,
  ended_at: at,
});

/**
 * Ends the job as FAILED in its current phase, with progress 100 and an error message that is never
 * blank.
 */
export const failJob = (
  job: JobRecord,
  event: "fail" | "cancel",
  error: { message: string; code: string },
  at: string,
): JobRecord => ({
  ...job,
  status: jobMachine.next(job.job_id, job.status, event),
  phases: closePhases(job, at),
  progress: 100,
  error_message: error.message || "the job failed without a message",
  error_code: error.code,
  updated_at: at,
  ended_at: at,
});

/**
 * Nodes that keep lines of the job's log: the one that received the request, and those that worked
 * on it.
 */
export const logKeepers = (
  job: Pick<JobInfo, "submitted_to" | "workers">,
  self: string,
): readonly string[] => [...new Set([job.submitted_to ?? self, ...(job.workers ?? [])])];
