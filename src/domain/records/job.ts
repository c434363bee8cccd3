import { AppError } from "../base/errors.ts";
import { defineMachine } from "../base/state-machine.ts";

/** The phases that a template job of one image goes through, in order. */
export const IMAGE_JOB_PHASES = [
  "PULLING",
  "UNPACKING",
  "BUILDING_EXT4",
  "GENERATING_JSON",
  "DISTRIBUTING",
  "CREATING_TEMPLATE",
  "SNAPSHOTTING",
  "REGISTERING",
  "READY",
] as const;

export const JOB_PHASES = [
  ...IMAGE_JOB_PHASES,
  "ROLLBACK_PREPARING",
  "ROLLBACK_DRIVING",
  "ROLLBACK_RECOVERING",
  "DELETING",
] as const;
export type JobPhase = (typeof JOB_PHASES)[number];

export const JOB_OPERATIONS = [
  "CREATE",
  "REDO",
  "COMMIT",
  "LEGACY",
  "IMPORT",
  "SNAPSHOT_CREATE",
  "SNAPSHOT_ROLLBACK",
  "SNAPSHOT_DELETE",
  "SNAPSHOT_DELIVER",
  "BUILD",
] as const;

export const JOB_STATUSES = ["PENDING", "RUNNING", "READY", "FAILED"] as const;

/** READY and FAILED are terminal: trying again is a new job. */
export const jobMachine = defineMachine("job", {
  PENDING: { start: "RUNNING", fail: "FAILED", cancel: "FAILED" },
  RUNNING: {
    resume: "RUNNING",
    advance: "RUNNING",
    finish: "READY",
    fail: "FAILED",
    cancel: "FAILED",
  },
  READY: {},
  FAILED: {},
});

/** A job is active iff it is PENDING or RUNNING, in any case. */
export const isActiveJob = (job: { readonly status: string }): boolean =>
  ["PENDING", "RUNNING"].includes(job.status.toUpperCase());

/** Progress in percent at which each phase starts. */
export const PHASE_START_PERCENT: Readonly<Record<JobPhase, number>> = {
  PULLING: 5,
  UNPACKING: 20,
  BUILDING_EXT4: 55,
  GENERATING_JSON: 65,
  DISTRIBUTING: 70,
  CREATING_TEMPLATE: 80,
  SNAPSHOTTING: 85,
  REGISTERING: 95,
  READY: 100,
  ROLLBACK_PREPARING: 5,
  ROLLBACK_DRIVING: 25,
  ROLLBACK_RECOVERING: 75,
  DELETING: 20,
};

interface Phased {
  readonly operation: string;
  readonly phase: JobPhase;
  readonly phases: readonly { readonly phase: JobPhase }[];
}

/**
 * Lists the phases that the job has entered, and then its present phase, as they count for its
 * progress. A commit begins by snapshotting its sandbox, which takes the place of the pull.
 */
export function listCountedPhases({ operation, phase, phases }: Phased): JobPhase[] {
  let isSaving = operation === "COMMIT";
  return [...phases.map((entry) => entry.phase), phase].map((entered) =>
    (isSaving &&= entered === "SNAPSHOTTING") ? "PULLING" : entered,
  );
}

export const countedPhase = (job: Phased): JobPhase => listCountedPhases(job).at(-1) ?? job.phase;

/**
 * Percent that a job has reached. The record of a failed job says 100, because it has ended; this
 * is where it stopped.
 */
export function reachedPercent(
  job: Phased & { readonly status: string; readonly progress: number },
): number {
  if (job.status !== "FAILED") return job.progress;
  if (job.phases.length === 0) return 0;
  return Math.min(job.progress, PHASE_START_PERCENT[countedPhase(job)]);
}

/** Operations on a snapshot at the node of its sandbox, and the messages for their success. */
const SNAPSHOT_OUTCOMES: Readonly<Partial<Record<(typeof JOB_OPERATIONS)[number], string>>> = {
  SNAPSHOT_CREATE: "snapshot taken",
  SNAPSHOT_ROLLBACK: "sandbox rolled back",
  SNAPSHOT_DELETE: "snapshot deleted",
};

interface Outcome {
  readonly status: string;
  readonly operation: (typeof JOB_OPERATIONS)[number];
  readonly expected_node_count: number;
  readonly ready_node_count: number;
}

/** Nodes on which the job has succeeded. Records of jobs at a single node do not count it. */
export const readyNodeCount = (job: Outcome): number =>
  job.status === "READY" && job.operation in SNAPSHOT_OUTCOMES
    ? job.expected_node_count
    : job.ready_node_count;

/** Says what a successful job has done, such as `2 of 2 ready`. */
export const outcomeText = (job: Outcome): string =>
  SNAPSHOT_OUTCOMES[job.operation] ?? `${job.ready_node_count} of ${job.expected_node_count} ready`;

/**
 * The n of "[n/9] PHASE", 1-based; 0 for the phases of other operations. Like the percentage, it does
 * not go back when a job repeats a phase, as for the next image of a build or after a crash.
 */
export const phaseOrdinal = (job: Phased): number =>
  Math.max(
    ...listCountedPhases(job).map(
      (phase) => (IMAGE_JOB_PHASES as readonly string[]).indexOf(phase) + 1,
    ),
  );

/** Time limit of a job that may take any time: its deadline is a date that nobody will see. */
export const NO_DEADLINE_MS = 100 * 365 * 86_400_000;

interface Timed {
  readonly deadline_at: string;
  readonly created_at: string;
}

/** The time for which the job may work. */
export const timeLimitMs = (job: Timed): number =>
  Date.parse(job.deadline_at) - Date.parse(job.created_at);

/** Reports whether the job has a time limit. */
export const hasDeadline = (job: Timed): boolean => timeLimitMs(job) < NO_DEADLINE_MS;

/** Estimates when a running job fails. Each wait has moved that time beyond `deadline_at`. */
export const expectedDeadlineMs = (
  job: Timed & { readonly updated_at: string; readonly worked_ms?: number | undefined },
): number =>
  job.worked_ms === undefined
    ? Date.parse(job.deadline_at)
    : Date.parse(job.updated_at) + timeLimitMs(job) - job.worked_ms;

/** @throws AppError job_not_active */
export function assertActiveJob(job: {
  job_id: string;
  status: (typeof JOB_STATUSES)[number];
}): void {
  if (isActiveJob(job)) return;
  throw new AppError("job_not_active", `job ${job.job_id} has already ended ${job.status}`, {
    meta: { status: job.status },
  });
}
