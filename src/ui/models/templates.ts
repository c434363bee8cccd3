/**
 * Texts of the status page. Pure functions from the views of `domain/schema.ts` to values that
 * pages print. `now` is always a parameter, in milliseconds since the epoch.
 */
import { shortenImage, toImageTitle } from "../../domain/core.ts";
import {
  describeReplicaState,
  isInService,
  IMAGE_JOB_PHASES,
  durationText,
  isActiveJob,
  outcomeText,
  phaseOrdinal,
  reachedPercent,
  replicaState,
} from "../../domain/index.ts";
import type {
  SleepSetting,
  JobInfo,
  NodeFact,
  ReplicaStatus,
  SandboxInfo,
  TemplateInfo,
  TemplateWhy,
} from "../../domain/index.ts";
import { adviceFor } from "./advice.ts";
import {
  count,
  formatSize,
  formatDuration,
  formatRate,
  absoluteTime,
  parseTime,
  roughDuration,
} from "../frame/format.ts";
import { sentenceCase, status, type Status } from "../frame/status.ts";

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

/** Returns the name, or else the image without its digest, or else the id. */
export const templateName = (
  template: Pick<TemplateInfo, "template_id" | "display_name"> &
    Partial<Pick<TemplateInfo, "image_info" | "image_names" | "origin_sandbox_id">>,
): string =>
  template.display_name ||
  ((!template.origin_sandbox_id || template.image_names?.length) &&
    toImageTitle(template).replace(/@.*/, "")) ||
  template.template_id;

/** Returns the names of the template's image, or else its source. */
export const imageText = ({
  image_names = [],
  image_info,
}: Pick<TemplateInfo, "image_info" | "image_names">): string =>
  (image_names.length === 0 ? [image_info] : image_names).map(shortenImage).join(", ");

/**
 * The size of a template's files. `artifact_size_bytes` also has the free space that its sandboxes
 * get, which takes no room anywhere. Zero while it is not known.
 */
export const contentBytes = (template: TemplateInfo): number =>
  template.artifact_data_bytes || (template.artifact_disk_bytes ?? 0);

/* ---- jobs ------------------------------------------------------------------------------------ */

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
  const spans = names.map((phase) => {
    const entries = job.phases.filter((entry) => entry.phase === phase);
    const ms = entries.reduce((sum, entry) => sum + spanMs(entry, job, now), 0);
    return { phase, ms, started: entries.at(-1)?.started_at };
  });
  const total = spans.reduce((sum, span) => sum + span.ms, 0);
  const at = names.indexOf(job.phase);
  return spans.map(({ phase, ms, started }, index) => {
    const state = stepState(job, index, at, started !== undefined);
    const timed = started !== undefined && !(phase === "READY" && state === "done");
    return {
      phase,
      word: phaseWord(phase),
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
      const ordinal = phaseOrdinal(job.phase);
      const position = ordinal === 0 ? "" : ` (${ordinal} of ${IMAGE_JOB_PHASES.length})`;
      return job.cancel_requested === true
        ? `Being cancelled; it stops at the next safe point of ${phaseWord(job.phase).toLowerCase()}.`
        : `${phaseWord(job.phase)}${position} on ${count(job.expected_node_count, "node")}.`;
    }
    case "READY":
      return isOperation(job) && job.operation !== "SNAPSHOT_DELIVER"
        ? `${sentenceCase(outcomeText(job))} in ${took}.`
        : `Finished in ${took}. Ready on ${readyNodesText(job)}.`;
    case "FAILED":
      return job.error_code === "job_cancelled"
        ? `Cancelled at ${phaseWord(job.phase).toLowerCase()} after ${took}.`
        : `Failed at ${phaseWord(job.phase).toLowerCase()} after ${took}: ${failure(job.error_message)}.`;
  }
}

const failure = (message: string): string =>
  message === "" ? "no reason was recorded" : message.replace(/(?<!\.)\.+$/, "");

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
      ? "Nothing is left of the job. Submit the image again if you need it."
      : (adviceFor(job.error_code ?? "internal") ?? "Correct the cause, then try again.");
  }
  if (job.status === "READY") return AFTER[job.operation] ?? "Run a sandbox from the template.";
  const at = phaseOrdinal(job.phase);
  const next = IMAGE_JOB_PHASES[at];
  if (job.cancel_requested === true)
    return "Scratch files are removed, and the job ends as failed.";
  return next === undefined || at === 0
    ? "The job ends with a ready template, or with an error."
    : `Next: ${phaseWord(next).toLowerCase()}.`;
}

/* ---- templates ------------------------------------------------------------------------------- */

/** Summarises the template's state, with the reason if it is not ready. */
export function templateSentence(template: TemplateInfo, job: JobInfo | undefined, now: number) {
  const { ready, wanted } = replicaCounts(template);
  const nodes = `${ready} of ${count(wanted, "node")}`;
  if (job !== undefined && isActiveJob(job)) return jobSentence(job, now);
  const stale = template.replicas.filter((replica) => describeReplicaState(replica) === "STALE");
  if (stale.length > 0 && isInService(template))
    return `Stale on ${stale.length} of ${count(wanted, "node")}, which cannot run the saved memory any more.`;
  if (template.on_demand === true && ["READY", "PARTIALLY_READY"].includes(template.status))
    return onDemandSentence(template);
  switch (template.status) {
    case "READY":
      return `Ready on ${nodes}: sandboxes start from its snapshot.${retentionText(template)}`;
    case "PARTIALLY_READY":
      return `Partially ready: ${nodes}. ${firstFailure(template)}`;
    case "FAILED":
      return `Failed: ${failure(template.last_error)}.`;
    case "DELETING":
      return "Being deleted on all nodes.";
    default:
      return "Accepted; the build has not started yet.";
  }
}

function onDemandSentence(template: TemplateInfo): string {
  const { status, last_error, desired_nodes } = template;
  if (template.image_state === "dropped")
    return `Its image was dropped to free disk space, and the next start pulls it again.${retentionText(template)}`;
  const state = status === "READY" ? "Ready on demand" : `Partially ready: ${last_error}`;
  return `${state}. Holders of the image: ${desired_nodes.join(", ")}; other nodes fetch what their sandboxes read.${retentionText(template)}`;
}

/** The default of a template or project for its sandboxes. */
export function sleepText({ sleep_after_s: seconds }: SleepSetting): string {
  if (typeof seconds !== "number") return "no default";
  return seconds === 0 ? "never" : `after ${durationText(seconds)} without use`;
}

function retentionText({ retention }: TemplateInfo): string {
  const at = parseTime(retention?.due_at ?? "");
  if (at === undefined) return "";
  return ` Retention deletes it ${absoluteTime(at)} unless it is used, tagged or protected.`;
}

/** Number of ready replicas, and of nodes that should have one. */
export function replicaCounts(template: TemplateInfo): { ready: number; wanted: number } {
  const ready = template.replicas.filter((replica) => replica.status === "READY").length;
  return { ready, wanted: Math.max(template.desired_nodes.length, template.replicas.length) };
}

function firstFailure(template: TemplateInfo): string {
  const failed = template.replicas.find((replica) => (replica.error_message ?? "") !== "");
  if (failed === undefined) return "The other nodes have not reported yet.";
  const phase = failed.last_error_phase ?? failed.phase;
  return `${failed.node_id} failed at ${phaseWord(phase).toLowerCase()}: ${failure(failed.error_message ?? "")}.`;
}

/** Template or snapshot with its replicas. */
export interface Replicated extends Pick<
  TemplateInfo,
  "template_id" | "kind" | "desired_nodes" | "on_demand"
> {
  readonly status: string;
  readonly replicas: readonly ReplicaStatus[];
}

export interface ReplicaView {
  readonly nodeId: string;
  readonly goal: string;
  readonly actual: Status;
  readonly compat: Status | undefined;
  readonly versions: string;
  readonly timings: string;
  readonly error: string;
  /** True if the replica has failed or is stale, which a redo repairs. */
  readonly wantsRedo: boolean;
  readonly isReady: boolean;
}

/** Wanted and actual state on each node that should have or still has a replica. */
export function replicaViews(template: Replicated): readonly ReplicaView[] {
  const nodes = new Set([
    ...template.desired_nodes,
    ...template.replicas.map((replica) => replica.node_id),
  ]);
  return [...nodes].map((nodeId) => {
    const replica = template.replicas.find((entry) => entry.node_id === nodeId);
    const wanted = template.desired_nodes.includes(nodeId) && template.status !== "DELETING";
    return {
      nodeId,
      goal: wanted ? "Ready" : template.on_demand === true ? "On demand" : "Absent",
      actual: status(replica?.phase ?? (wanted ? "PENDING" : "MISSING")),
      compat: replica?.compat_status === undefined ? undefined : status(replica.compat_status),
      versions: replica === undefined ? "" : boundVersions(replica),
      timings: timingsText(replica?.timings ?? {}),
      error: replica?.error_message ?? "",
      isReady: !wanted || replica?.status === "READY",
      wantsRedo:
        template.kind === "template" &&
        replica !== undefined &&
        (replicaState(replica) === "FAILED" || replica.compat_status === "STALE"),
    };
  });
}

const boundVersions = (replica: ReplicaStatus): string =>
  [
    ["guest", replica.guest_image_version],
    ["agent", replica.agent_version],
    ["kernel", replica.kernel_version],
  ]
    .filter(([, version]) => (version ?? "") !== "")
    .map(([name, version]) => `${name ?? ""} ${version ?? ""}`)
    .join(" · ");

/** For example `first answer 3.6 s · flush 0.2 s`, in the order of measurement. */
export const timingsText = (timings: Readonly<Record<string, number>>): string =>
  Object.entries(timings)
    .map(([step, ms]) => `${step.replace(/_ms$/, "").replaceAll("_", " ")} ${formatDuration(ms)}`)
    .join(" · ");

/** Lists the effects of a deletion, and the reason if it is impossible. */
export function deletePlan(
  template: TemplateInfo,
  sandboxes: readonly SandboxInfo[],
  tags: readonly string[] = [],
) {
  const users = sandboxes.filter((box) => box.template_id === template.template_id);
  const held = template.replicas.map((replica) => replica.node_id);
  const effects = [
    `The template ${templateName(template)} is deleted. This cannot be undone.`,
    ...(tags.length === 0
      ? []
      : [`Also deleted: ${count(tags.length, "tag")} (${tags.join(", ")}).`]),
    held.length === 0
      ? "No node has a replica."
      : `${count(held.length, "node")} (${held.join(", ")}) remove the replica and its snapshot.`,
  ];
  if (template.artifact_size_bytes > 0) {
    const size = contentBytes(template) === 0 ? "" : ` (${formatSize(contentBytes(template))})`;
    effects.push(`The root filesystem${size} stays until no template needs it.`);
  }
  return { effects, users };
}

/** Explains why a protected item can't be deleted. Undefined if it is not protected. */
export const guardText = ({ protected: isProtected }: { readonly protected: boolean }) =>
  isProtected ? "It is protected from deletion, including retention." : undefined;

/** Summarises on how many nodes the template is not ready. */
export function notReady(why: TemplateWhy): string {
  const left = why.nodes.filter((node) => !node.ready).length;
  const all = count(why.nodes.length, "node");
  return left === 0 ? `It is ready on all of ${all}.` : `It is not ready on ${left} of ${all}.`;
}

/** Describes the state on one node, with the reason first. */
export function nodeWhy(node: TemplateWhy["nodes"][number]): string[] {
  const disk = `${formatSize(node.free_bytes)} free, storage ${node.storage_mode}`;
  return [
    node.ready ? "Sandboxes can be started there." : sentence(node.why),
    ...(node.error_message === "" ? [] : [`Last error: ${failure(node.error_message)}.`]),
    ...(node.phase === "" ? [] : [`Its replica is at ${phaseWord(node.phase).toLowerCase()}.`]),
    node.wanted ? "It should have a replica." : "It needs no replica.",
    node.holds_artifact ? "The root filesystem is there." : "The root filesystem is not there.",
    `Compat ${status(node.compat_status).word.toLowerCase()}; ${node.driver} driver; ${disk}.`,
  ];
}

/** Formats an error message as a sentence. */
export const sentence = (message: string): string =>
  message === ""
    ? ""
    : `${message.charAt(0).toUpperCase()}${message.slice(1).replace(/(?<!\.)\.+$/, "")}.`;

/* ---- nodes ----------------------------------------------------------------------------------- */

/** Explains the storage mode; blank if everything is normal. */
export const storageMeaning = (storage: NodeFact["storage"]): string =>
  storage.write_error !== undefined
    ? failure(storage.last_error)
    : {
        healthy: "",
        warn: "getting full",
        reject: "no new snapshots",
        delete_only: "only deletions",
        unknown: storage.last_error === "" ? "not measured yet" : failure(storage.last_error),
      }[storage.mode];

/** Free space, with an explanation of the storage mode. */
export function storageText({ storage }: NodeFact): string {
  const free = `${formatSize(storage.free_bytes)} free of ${formatSize(storage.total_bytes)}`;
  const meaning = storageMeaning(storage);
  return meaning === "" ? free : `${free} · ${meaning}`;
}

/* ---- overview -------------------------------------------------------------------------------- */

/** For example `3 ready · 1 running`. States without entries are left out. */
export const countsText = (counts: Readonly<Record<string, number>>): string =>
  Object.entries(counts)
    .filter(([, number]) => number > 0)
    .map(([state, number]) => `${number} ${sentenceCase(state).toLowerCase()}`)
    .join(" · ");

export const sum = (counts: Readonly<Record<string, number>>): number =>
  Object.values(counts).reduce((total, number) => total + number, 0);
