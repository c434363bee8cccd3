/**
 * Automatic rebuilding of stale replicas: one at a time in the whole cluster, with a pause in
 * between, and none after a failure until an operator resumes it. One record says which replica's
 * turn it is. The work is an ordinary redo job, which is found by the request id in that record.
 * Each step follows from the current state alone, so any node can continue after a crash.
 */
import { z } from "zod";
import { getArchitecture } from "../base/architectures.ts";
import { timestampSchema, shortTextSchema } from "../base/schema-fields.ts";
import { scanCompat } from "../guest/compat/compat.ts";
import { isActiveJob } from "../records/job.ts";
import { refusesGuestsOf } from "../node/isolation.ts";
import type { NodeFact } from "../node/node-fact.ts";
import type { ReplicaStatus, TemplateRecord } from "../records/template-schema.ts";
import type { JobRecord } from "../records/job-schema.ts";
import { isOfImage } from "../template/resolve.ts";

export const RESNAPSHOT = "cluster";
/** How long a turn may wait for a chance to start its redo. */
export const RESNAPSHOT_REQUEST_MS = 5 * 60_000;
/** Nodes may learn of a job's end before they learn of the replica that it made. */
export const RESNAPSHOT_HEAR_MS = 60_000;

const count = z.number().int().nonnegative();

const turnSchema = z.object({
  template_id: shortTextSchema,
  node_id: shortTextSchema,
  /** Request id of its redo job. */
  request_id: shortTextSchema,
  started_at: timestampSchema,
});
type Turn = z.infer<typeof turnSchema>;
const failureSchema = turnSchema.extend({ failed_at: timestampSchema, error: z.string() });

export const resnapshotSchema = z.looseObject({
  current: turnSchema.optional(),
  /** The failed turn. No other turn begins while it is present. */
  failure: failureSchema.optional(),
  last_ended_at: timestampSchema.optional(),
  /** Number of turns so far. The next turn's request id contains it. */
  turns: count,
  /** Results of all turns so far. */
  done: count,
  failed: count,
});
export type ResnapshotRecord = z.infer<typeof resnapshotSchema>;

export const resnapshotViewSchema = z.object({
  state: z
    .enum(["off", "idle", "waiting", "running", "stopped"])
    .describe("off: no node has resnapshot_interval set; stopped: a rebuild failed"),
  current: turnSchema.extend({ job_id: shortTextSchema.optional() }).optional(),
  failure: failureSchema.extend({ job_id: shortTextSchema.optional() }).optional(),
  next: z
    .object({ template_id: shortTextSchema, node_id: shortTextSchema, not_before: timestampSchema })
    .optional(),
  pending: count.describe("stale replicas that will be rebuilt"),
  done: count,
  failed: count,
});
export type ResnapshotView = z.infer<typeof resnapshotViewSchema>;

export interface ResnapshotSight {
  readonly template: (templateId: string) => TemplateRecord | undefined;
  /** Members only, with the health that this node sees. */
  readonly node: (nodeId: string) => NodeFact | undefined;
  /** By template id: the result of `resnapshotCandidates`. */
  readonly candidates: () => ReadonlyMap<string, readonly Candidate[]>;
  readonly replica: (nodeId: string, templateId: string) => ReplicaStatus | undefined;
  /** Finds the job with that request id. */
  readonly job: (requestId: string) => JobRecord | undefined;
  readonly hasActiveJob: (templateId: string) => boolean;
  /** The jobs of a suspended project wait, and would delay all other templates. */
  readonly isSuspended?: (templateId: string) => boolean;
  /** When a sandbox of the template last started or ended on any node; blank if never. */
  readonly lastUsedAt: (templateId: string) => string;
  /** Milliseconds since the epoch. */
  readonly now: number;
}

export type ResnapshotStep =
  | { readonly step: "none" }
  /** Check again after this time at the latest. */
  | { readonly step: "wait"; readonly ms: number }
  | { readonly step: "take"; readonly template_id: string; readonly node_id: string }
  /** Start its redo. */
  | { readonly step: "ask"; readonly turn: Turn }
  | { readonly step: "done" }
  /** The rebuild is no longer needed: neither a success nor a failure. */
  | { readonly step: "drop" }
  | { readonly step: "fail"; readonly error: string };

const resnapshotIntervalMs = (node: NodeFact): number => node.resnapshot_interval_ms ?? 0;
const isStale = (sight: ResnapshotSight, nodeId: string, templateId: string): boolean => {
  const replica = sight.replica(nodeId, templateId);
  return replica?.status === "READY" && scanCompat(replica, sight.node(nodeId)) === "STALE";
};

/** A replica to rebuild. It names no template, so that thousands can share one list. */
interface Candidate {
  readonly node_id: string;
  readonly intervalMs: number;
  /** The last attempt on its node failed. */
  readonly hasFailed: boolean;
}

/**
 * Only templates made from images are rebuilt automatically, because their guests boot as before.
 * Anything that holds a sandbox's memory would lose it.
 */
const isRemakeable = (template: TemplateRecord | undefined, nodeId: string): boolean =>
  template !== undefined &&
  isOfImage(template) &&
  template.desired_nodes.includes(nodeId) &&
  (template.status === "READY" || template.status === "PARTIALLY_READY");

/** Selects a stale replica on a running node that has automatic rebuilding on. */
function toCandidate(
  template: TemplateRecord | undefined,
  node: NodeFact | undefined,
  replicaOn: (nodeId: string) => ReplicaStatus | undefined,
): Candidate | undefined {
  if (node?.healthy !== true || node.drained || resnapshotIntervalMs(node) === 0) return undefined;
  const replica = replicaOn(node.node_id);
  if (replica?.status !== "READY" || scanCompat(replica, node) !== "STALE") return undefined;
  if (!isRemakeable(template, node.node_id)) return undefined;
  // The failure of such a boot would stop the rebuilding of all templates.
  if (refusesGuestsOf(node, template ?? {}, getArchitecture(template?.request))) return undefined;
  const hasFailed = replica.redo?.phase === "FAILED";
  return { node_id: node.node_id, intervalMs: resnapshotIntervalMs(node), hasFailed };
}

/** Orders by node. Replicas whose last attempt failed come last, so that they delay no others. */
function compare(a: Candidate, b: Candidate): number {
  if (a.hasFailed !== b.hasFailed) return a.hasFailed ? 1 : -1;
  return a.node_id === b.node_id ? 0 : a.node_id < b.node_id ? -1 : 1;
}

/** Lists the replicas of a template that are to be rebuilt, in their order. */
export const resnapshotCandidates = (
  template: TemplateRecord | undefined,
  nodes: readonly NodeFact[],
  replicaOn: (nodeId: string) => ReplicaStatus | undefined,
): Candidate[] =>
  nodes.flatMap((node) => toCandidate(template, node, replicaOn) ?? []).sort(compare);

interface TemplateCandidate extends Candidate {
  readonly template_id: string;
  readonly usedAt: string;
}

/** Failed replicas come last. Otherwise the template that was used most recently comes first. */
function comesBefore(a: TemplateCandidate, b: TemplateCandidate): boolean {
  if (a.hasFailed === b.hasFailed && a.usedAt !== b.usedAt) return a.usedAt > b.usedAt;
  const order = compare(a, b);
  return order === 0 ? a.template_id < b.template_id : order < 0;
}

/** Skips the templates that another job is working on. */
function firstCandidate(sight: ResnapshotSight): TemplateCandidate | undefined {
  let first: TemplateCandidate | undefined;
  for (const [template_id, [replica]] of sight.candidates()) {
    if (replica === undefined || sight.hasActiveJob(template_id)) continue;
    if (sight.isSuspended?.(template_id) === true) continue;
    const candidate = { template_id, usedAt: sight.lastUsedAt(template_id), ...replica };
    if (first === undefined || comesBefore(candidate, first)) first = candidate;
  }
  return first;
}

/** Milliseconds until the next turn may begin. */
function remainingPauseMs(
  record: ResnapshotRecord | undefined,
  intervalMs: number,
  now: number,
): number {
  if (record?.last_ended_at === undefined) return 0;
  return Math.max(0, Date.parse(record.last_ended_at) + intervalMs - now);
}

/** Decides the next step, which any node may carry out. */
export function resnapshotStep(
  record: ResnapshotRecord | undefined,
  sight: ResnapshotSight,
): ResnapshotStep {
  if (record?.current !== undefined) return turnStep(record.current, sight);
  if (record?.failure !== undefined) return { step: "none" };
  const first = firstCandidate(sight);
  if (first === undefined) return { step: "none" };
  const ms = remainingPauseMs(record, first.intervalMs, sight.now);
  if (ms > 0) return { step: "wait", ms };
  return { step: "take", template_id: first.template_id, node_id: first.node_id };
}

function turnStep(turn: Turn, sight: ResnapshotSight): ResnapshotStep {
  const { template_id, node_id, request_id } = turn;
  if (sight.isSuspended?.(template_id) === true) return { step: "drop" };
  const job = sight.job(request_id);
  if (job === undefined) return unrequestedStep(turn, sight);
  if (isActiveJob(job)) {
    const ms = until(job.deadline_at, sight.now);
    // A job that was queued outlasts that time.
    return { step: "wait", ms: ms > 0 ? ms : RESNAPSHOT_HEAR_MS };
  }
  if (job.status !== "READY") {
    if (sight.template(template_id) === undefined) return { step: "drop" };
    return { step: "fail", error: job.error_message || "its redo failed" };
  }
  if (!isStale(sight, node_id, template_id)) return { step: "done" };
  const left = until(job.ended_at ?? job.updated_at, sight.now) + RESNAPSHOT_HEAR_MS;
  if (left > 0) return { step: "wait", ms: left };
  return {
    step: "fail",
    error: "stale again right after the rebuild: the versions on its node keep changing",
  };
}

/** Milliseconds until that time; negative once it has passed. */
const until = (rfc: string, now: number): number => Date.parse(rfc) - now;

/** Drops a turn whose replica has changed meanwhile. If it is stale again, it gets another turn. */
function unrequestedStep(turn: Turn, sight: ResnapshotSight): ResnapshotStep {
  const { template_id, node_id } = turn;
  const replica = () => sight.replica(node_id, template_id);
  const candidate = toCandidate(sight.template(template_id), sight.node(node_id), replica);
  if (candidate === undefined) return { step: "drop" };
  const left = until(turn.started_at, sight.now) + RESNAPSHOT_REQUEST_MS;
  if (sight.hasActiveJob(template_id)) {
    return left > 0 ? { step: "wait", ms: left } : { step: "drop" };
  }
  if (left > 0) return { step: "ask", turn };
  const minutes = RESNAPSHOT_REQUEST_MS / 60_000;
  return { step: "fail", error: `its redo could not be started within ${minutes} minutes` };
}

const EMPTY: ResnapshotRecord = { turns: 0, done: 0, failed: 0 };

/** Gives the record after a step; undefined when the step does not change it. */
export function applyResnapshot(
  record: ResnapshotRecord | undefined,
  step: ResnapshotStep,
  now: number,
): ResnapshotRecord | undefined {
  const { current, ...rest } = record ?? EMPTY;
  const at = new Date(now).toISOString();
  switch (step.step) {
    case "take": {
      if (current !== undefined) return undefined;
      const { template_id, node_id } = step;
      const turns = rest.turns + 1;
      const request_id = `resnapshot-${turns}-${node_id}`.slice(0, 256);
      return { ...rest, turns, current: { template_id, node_id, request_id, started_at: at } };
    }
    case "done":
      return { ...rest, last_ended_at: at, done: rest.done + 1 };
    case "drop":
      return { ...rest, last_ended_at: at };
    case "fail": {
      if (current === undefined) return undefined;
      const failure = { ...current, failed_at: at, error: step.error };
      return { ...rest, failure, last_ended_at: at, failed: rest.failed + 1 };
    }
    case "none":
    case "wait":
    case "ask":
      return undefined;
  }
}

/** Continues at once, with the failed replica last; undefined when nothing had stopped. */
export function resumeResnapshot(
  record: ResnapshotRecord | undefined,
): ResnapshotRecord | undefined {
  if (record?.failure === undefined) return undefined;
  const { failure: _failure, last_ended_at: _at, ...rest } = record;
  return rest;
}

/** The state that operators see. */
export function resnapshotView(
  record: ResnapshotRecord | undefined,
  sight: ResnapshotSight,
  nodes: readonly NodeFact[],
): ResnapshotView {
  const isOn = nodes.some((node) => resnapshotIntervalMs(node) > 0);
  const pending = [...sight.candidates().values()].reduce((sum, { length }) => sum + length, 0);
  const first = firstCandidate(sight);
  const { current, failure, done = 0, failed = 0 } = record ?? {};
  const withJob = <T extends Turn>(turn: T) => {
    const job_id = sight.job(turn.request_id)?.job_id;
    return job_id === undefined ? turn : { ...turn, job_id };
  };
  const counts = { pending, done, failed };
  if (current !== undefined) return { state: "running", current: withJob(current), ...counts };
  if (failure !== undefined) return { state: "stopped", failure: withJob(failure), ...counts };
  if (pending === 0) return { state: isOn ? "idle" : "off", ...counts };
  // Other jobs are working on all of these templates.
  if (first === undefined) return { state: "waiting", ...counts };
  const { template_id, node_id, intervalMs } = first;
  const startsAt = sight.now + remainingPauseMs(record, intervalMs, sight.now);
  const not_before = new Date(startsAt).toISOString();
  return { state: "waiting", next: { template_id, node_id, not_before }, ...counts };
}
