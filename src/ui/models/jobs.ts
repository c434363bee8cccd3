/** Texts about jobs. Pure. */
import {
  IMAGE_JOB_PHASES,
  type JobInfo,
  countedPhase,
  isActiveJob,
  listCountedPhases,
  outcomeText,
  phaseOrdinal,
  reachedPercent,
} from "../../domain/index.ts";
import { count, formatDuration, formatRate, parseTime, roughDuration } from "../frame/format.ts";
import { sentenceCase } from "../frame/status.ts";
import { adviceFor } from "./advice.ts";
import { failure } from "./templates.ts";

const PHASE_LABELS: Readonly<Record<string, string>> = {
  PULLING: "Pulling",
  UNPACKING: "Unpacking",
  BUILDING_EXT4: "Building ext4",
  GENERATING_JSON: "Generating request",
  DISTRIBUTING: "Distributing",
  CREATING_TEMPLATE: "Creating template",
  SNAPSHOTTING: "Snapshotting",
  REGISTERING: "Registering",
  READY: "Ready",
};

export const phaseWord = (phase: string): string => PHASE_LABELS[phase] ?? sentenceCase(phase);

export interface PhaseStep {
  readonly phase: string;
  readonly word: string;
  readonly state: "done" | "now" | "failed" | "waiting" | "skipped";
  /** Blank if the phase has not begun. */
  readonly duration: string;
  /** Set for the current phase, so that the page can continue counting. */
  readonly since?: string;
  /** Share of the total time so far in whole percent. */
  readonly share: number;
}

const isOperation = ({ operation }: JobInfo): boolean => operation.startsWith("SNAPSHOT_");

/** Phases of an image's job in order, each with its state. */
export function phaseSteps(job: JobInfo, now: number): readonly PhaseStep[] {
  const known: readonly string[] = IMAGE_JOB_PHASES;
  // Operations on snapshots have only a few of them.
  const names =
    known.includes(job.phase) && !isOperation(job)
      ? known
      : [...new Set([...job.phases.map((entry) => entry.phase), job.phase])];
  const counted = listCountedPhases(job);
  const spans = names.map((phase) => {
    const entries = job.phases.filter((_entry, index) => counted[index] === phase);
    const ms = entries.reduce((sum, entry) => sum + spanMs(entry, job, now), 0);
    return { phase, ms, started: entries.at(-1)?.started_at };
  });
  const total = spans.reduce((sum, span) => sum + span.ms, 0);
  const at = names.indexOf(countedPhase(job));
  return spans.map(({ phase, ms, started }, index) => {
    const state = stepState(job, index, at, started !== undefined);
    const timed = started !== undefined && !(phase === "READY" && state === "done");
    return {
      phase,
      word:
        job.operation === "COMMIT" && phase === "PULLING" ? "Saving the sandbox" : phaseWord(phase),
      state,
      duration: timed ? formatDuration(ms) : "",
      share: total === 0 ? 0 : Math.round((ms / total) * 100),
      ...(state === "now" && started !== undefined ? { since: started } : {}),
    };
  });
}

function spanMs(
  entry: { started_at: string; ended_at?: string | undefined },
  job: JobInfo,
  now: number,
): number {
  const start = parseTime(entry.started_at) ?? now;
  const end = parseTime(entry.ended_at) ?? parseTime(job.ended_at) ?? now;
  return Math.max(0, end - start);
}

function stepState(job: JobInfo, index: number, at: number, started: boolean): PhaseStep["state"] {
  if (job.status === "READY") return started || index === at ? "done" : "skipped";
  if (index < at) return started ? "done" : "skipped";
  if (index > at || job.status === "PENDING") return "waiting";
  return job.status === "FAILED" ? "failed" : "now";
}

/** For example `62 % · layer 5 of 8 · 41 MB/s · about 20 s left`. */
export function progressText(job: JobInfo): string {
  const percent = `${Math.floor(reachedPercent(job))} %`;
  if (job.status === "FAILED") return `Stopped at ${percent}`;
  const parts = [percent];
  const pulling = ["PULLING", "UNPACKING", "BUILDING_EXT4"].includes(job.phase);
  if (isActiveJob(job) && pulling && job.pull_total_layers > 0) {
    const layer = Math.min(job.pull_completed_layers + 1, job.pull_total_layers);
    if (job.pull_completed_layers < job.pull_total_layers) {
      parts.push(`layer ${layer} of ${job.pull_total_layers}`);
    } else parts.push(`all ${count(job.pull_total_layers, "layer")} here`);
    const left = job.pull_total_bytes - job.pull_downloaded_bytes;
    const rate = formatRate(job.pull_speed_bps);
    if (left > 0 && rate !== "") {
      parts.push(rate, `about ${roughDuration((left / job.pull_speed_bps) * 1_000)} left`);
    }
  }
  if (isActiveJob(job) && job.note !== "") parts.push(job.note);
  return parts.join(" · ");
}

/** Summarises the job's state, or its result with the reason. */
export function jobSentence(job: JobInfo, now: number): string {
  const took = formatDuration(
    Math.max(0, (parseTime(job.ended_at) ?? now) - (parseTime(job.created_at) ?? now)),
  );
  if (job.waiting_for !== undefined && job.cancel_requested !== true)
    return `The job is ${job.note}.`;
  switch (job.status) {
    case "PENDING":
      return "Waiting for a free build slot on this node.";
    case "RUNNING": {
      const ordinal = phaseOrdinal(job);
      const position = ordinal === 0 ? "" : ` (${ordinal} of ${IMAGE_JOB_PHASES.length})`;
      return job.cancel_requested === true
        ? `Being cancelled; it stops at the next safe point of ${phaseWord(job.phase).toLowerCase()}.`
        : `${phaseWord(job.phase)}${position} on ${count(job.expected_node_count, "node")}.`;
    }
    case "READY":
      return isOperation(job) && job.operation !== "SNAPSHOT_DELIVER"
        ? `${sentenceCase(outcomeText(job))} in ${took}.`
        : `Finished in ${took}. It made replicas on ${readyNodesText(job)}.`;
    case "FAILED":
      return job.error_code === "job_cancelled"
        ? `Cancelled at ${phaseWord(job.phase).toLowerCase()} after ${took}.`
        : `Failed at ${phaseWord(job.phase).toLowerCase()} after ${took}: ${failure(job.error_message)}.`;
  }
}

const readyNodesText = (job: JobInfo): string =>
  `${job.ready_node_count} of ${count(job.expected_node_count, "node")}`;

const AFTER: Readonly<Partial<Record<JobInfo["operation"], string>>> = {
  SNAPSHOT_CREATE: "Run sandboxes from the snapshot, or roll its sandbox back to it.",
  SNAPSHOT_ROLLBACK: "Nothing. The sandbox runs from that state on.",
  SNAPSHOT_DELETE: "Nothing.",
  SNAPSHOT_DELIVER: "Run sandboxes from the snapshot on these nodes.",
};

/** Tells an operator what happens next, or what to do. */
export function jobNext(job: JobInfo): string {
  if (job.status === "FAILED") {
    return job.error_code === "job_cancelled"
      ? "Nothing is left of the job. Start it again if you need its result."
      : (adviceFor(job.error_code ?? "internal") ?? "Correct the cause, then try again.");
  }
  if (job.status === "READY") return AFTER[job.operation] ?? "Run a sandbox from the template.";
  const at = (IMAGE_JOB_PHASES as readonly string[]).indexOf(countedPhase(job)) + 1;
  // A commit has nothing to unpack.
  const next = job.operation === "COMMIT" && at === 1 ? "BUILDING_EXT4" : IMAGE_JOB_PHASES[at];
  if (job.cancel_requested === true)
    return "Scratch files are removed, and the job ends as failed.";
  return next === undefined || at === 0
    ? "The job ends with a ready template, or with an error."
    : `Next: ${phaseWord(next).toLowerCase()}.`;
}
