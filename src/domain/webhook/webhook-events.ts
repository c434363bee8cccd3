/**
 * Derives the events of a change, and their data. Fields are picked by name, and none is a free
 * text of a guest or a build: those may quote the values of environment variables.
 */
import { sharingField } from "../access/ownership.ts";
import { isActiveJob } from "../records/job.ts";
import type { SandboxInfo } from "../sandbox/sandbox.ts";
import { awaitsRestore, type TemplateRecord } from "../records/template-schema.ts";
import type { JobRecord } from "../records/job-schema.ts";
import { WEBHOOK_LIMITS, type WebhookEventType } from "./webhook.ts";

export type EventData = Readonly<Record<string, unknown>>;

/** A subject as a node has seen it. Fields that a deletion lacks are those of the state before. */
export type Observation =
  | { readonly of: "template"; readonly data: EventData; readonly version: number }
  | { readonly of: "build"; readonly data: EventData; readonly jobId: string }
  | { readonly of: "sandbox"; readonly data: EventData };

export const isDeleted = (data: EventData): boolean => data["status"] === "DELETED";

/** Returns the project that owns the subject of an event. */
export const eventProject = (data: EventData | undefined): string | undefined =>
  typeof data?.["project"] === "string" ? data["project"] : undefined;

const pick = (from: EventData, names: readonly string[]): EventData =>
  Object.fromEntries(
    names.flatMap((name) => (from[name] === undefined ? [] : [[name, from[name]]])),
  );

const labelFields = (labels: Readonly<Record<string, string>> = {}): EventData =>
  JSON.stringify(labels).length > WEBHOOK_LIMITS.labelCharacters
    ? { labels_omitted: true }
    : { labels };

/** @param record of a template or a snapshot; undefined for its tombstone */
export function observeTemplate(record: TemplateRecord | undefined, version: number): Observation {
  if (record === undefined) return { of: "template", version, data: { status: "DELETED" } };
  // A deletion is not reported while a node may still refuse it.
  const before = record.status === "DELETING" ? record.deletion?.from_status : undefined;
  const data = {
    [`${record.kind}_id`]: record.template_id,
    // A restored template is FAILED only until its turn, which should alarm nobody.
    status: awaitsRestore(record) ? "PENDING" : (before ?? record.status),
    protected: record.protected === true,
    ...pick(record, ["kind", "display_name", "image_info", "artifact_id", "job_id", "created_at"]),
    ...pick(record, ["parent_id", "origin_sandbox_id", "origin_node_id", "project"]),
    ...sharingField(record),
    ...labelFields(record.labels),
  };
  return { of: "template", version, data };
}

/**
 * Returns undefined unless the job has ended and was to make a template. Jobs have events of their
 * own because a build that fails early never gets a template record.
 */
export function observeBuild(job: JobRecord): Observation | undefined {
  if (job.resource_type !== "template" || isActiveJob(job)) return undefined;
  const data = {
    ...pick(job, ["template_id", "job_id", "operation", "status", "phase", "error_code"]),
    ...pick({ ...job.request, ...job }, ["display_name", "created_at", "ended_at", "project"]),
  };
  return { of: "build", jobId: job.job_id, data };
}

/** @param withTimeout makes a change of the timeout an event */
export function observeSandbox(info: Partial<SandboxInfo>, withTimeout = false): Observation {
  const { end, labels, end_at = "" } = info;
  const data = {
    ...pick(info, ["sandbox_id", "name", "status", "node_id", "template_id", "snapshot_id"]),
    ...pick(info, [
      "forked_from",
      "cpu_count",
      "memory_mib",
      "created_at",
      "rolled_back_at",
      "project",
    ]),
    ...(labels === undefined ? {} : labelFields(labels)),
    ...(withTimeout ? { end_at } : {}),
    ...(end === undefined ? {} : { end: pick(end, ["reason", "exit_code", "signal", "at"]) }),
  };
  return { of: "sandbox", data };
}

const differ = (a: EventData, b: EventData, ...names: string[]): boolean =>
  names.some((name) => JSON.stringify(a[name]) !== JSON.stringify(b[name]));

const OUTCOMES = new Map<unknown, "ready" | "partially_ready" | "failed" | "deleted">([
  ["READY", "ready"],
  ["PARTIALLY_READY", "partially_ready"],
  ["FAILED", "failed"],
  ["DELETED", "deleted"],
]);

function templateEvents(before: EventData | undefined, now: EventData): WebhookEventType[] {
  const kind = (before ?? now)["kind"] === "snapshot" ? "snapshot" : "template";
  const outcome = OUTCOMES.get(now["status"]);
  if (before === undefined) {
    return outcome === undefined ? [`${kind}.created`] : [`${kind}.created`, `${kind}.${outcome}`];
  }
  if (differ(before, now, "status")) return [`${kind}.${outcome ?? "updated"}`];
  return differ(before, now, "display_name", "labels", "protected", "shared")
    ? [`${kind}.updated`]
    : [];
}

const SANDBOX_EVENTS = new Map<unknown, WebhookEventType>([
  ["RUNNING", "sandbox.resumed"],
  ["PAUSED", "sandbox.paused"],
  ["STOPPED", "sandbox.stopped"],
  ["DELETED", "sandbox.deleted"],
]);

function sandboxEvents(before: EventData | undefined, now: EventData): WebhookEventType[] {
  const type = SANDBOX_EVENTS.get(now["status"]);
  if (type === undefined) return [];
  if (before === undefined) {
    return type === "sandbox.resumed" ? ["sandbox.started"] : ["sandbox.started", type];
  }
  if (before["status"] === "STOPPED" && type === "sandbox.resumed") return ["sandbox.started"];
  if (differ(before, now, "status")) return [type];
  if (differ(before, now, "rolled_back_at")) return ["sandbox.rolled_back"];
  const isComparable = "end_at" in before && "end_at" in now;
  return isComparable && differ(before, now, "end_at") ? ["sandbox.updated"] : [];
}

/**
 * @param before the state that the subject's last event has reported; undefined for a new subject
 */
export function deriveEvents(before: EventData | undefined, seen: Observation): WebhookEventType[] {
  const { of, data } = seen;
  if (of === "build") {
    return [data["status"] === "READY" ? "template.build_succeeded" : "template.build_failed"];
  }
  if (before === undefined && isDeleted(data)) return [];
  return of === "template" ? templateEvents(before, data) : sandboxEvents(before, data);
}
