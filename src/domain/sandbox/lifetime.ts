/**
 * Derives a sandbox's deadlines from its timeout and its project's limits. The lifetime is the time
 * that the sandbox has run, so a pause neither uses it up nor renews it.
 */
import { lifetimeRefusal, type Quota } from "../access/quota.ts";
import { durationText } from "../base/duration.ts";
import { endAfter, type SandboxInfo, type SandboxTimeoutRequest } from "./sandbox.ts";

/** Adds the current run to the time that the sandbox has run. Call this when it stops running. */
export function endRun(info: SandboxInfo, at: string): SandboxInfo {
  const { running_since: since, ran_s = 0, ...rest } = info;
  if (since === undefined) return info;
  return { ...rest, ran_s: ran_s + Math.max(0, Date.parse(at) - Date.parse(since)) / 1_000 };
}

/** Returns the sandbox with the end that its own timeout gives it. */
export function withoutTimeLimits(info: SandboxInfo): SandboxInfo {
  const { requested_end_at: requested, paused_until: until, ...rest } = info;
  if (requested === undefined) return until === undefined ? info : rest;
  const { end_at: limited, ...endless } = rest;
  return requested === null || limited === undefined ? endless : { ...endless, end_at: requested };
}

/** Starts the timeout of a sandbox that begins to run. A timeout of 0 holds only for this run. */
export const withNewDeadline = (
  info: SandboxInfo,
  nowMs: number,
  timeoutS = info.timeout_s,
): SandboxInfo => ({
  ...withoutTimeLimits(info),
  timeout_s: timeoutS === 0 ? info.timeout_s : timeoutS,
  end_at: endAfter(nowMs, timeoutS),
});

/** Returns the earlier of the ends that the fixed timeout and the idle timeout give the sandbox. */
export const nextTimeoutAt = ({
  end_at,
  idle_end_at,
}: Pick<SandboxInfo, "end_at" | "idle_end_at">): string | undefined =>
  end_at === undefined || (idle_end_at !== undefined && idle_end_at < end_at)
    ? idle_end_at
    : end_at;

const resumedAtMs = ({ project_resumed_at: at }: SandboxInfo): number =>
  at === undefined ? -Infinity : Date.parse(at);

/** Returns when `delete_after_s` ends a sandbox that is paused or stopped. */
export function findDeletionAt(info: SandboxInfo): string | undefined {
  const { status, paused_at, end, delete_after_s, shutdown_pause, recovered } = info;
  const since = status === "PAUSED" ? paused_at : status === "STOPPED" ? end?.at : undefined;
  // A sandbox that its host's shutdown has paused is about to resume.
  if (since === undefined || shutdown_pause !== undefined) return undefined;
  // A recovered sandbox may have run after the pause that its checkpoint shows.
  const sinceMs = Math.max(
    Date.parse(since),
    Date.parse(recovered?.at ?? since),
    Date.parse(info.delete_after_set_at ?? since),
    resumedAtMs(info),
  );
  return endAfter(sinceMs, delete_after_s);
}

/** Returns when the node must next pause or delete the sandbox, apart from its idle timeout. */
export function findDeadline(info: SandboxInfo): string | undefined {
  const { status, on_timeout, paused_until, end_at } = info;
  const deletion = findDeletionAt(info);
  // A stopped sandbox cannot be paused.
  if (status === "STOPPED" && on_timeout === "pause") return deletion ?? end_at;
  const own = status === "PAUSED" ? paused_until : end_at;
  return own === undefined || (deletion !== undefined && deletion < own) ? deletion : own;
}

/** An idle timeout replaces every fixed timeout, also those that a resume would start. */
const idleTimeoutFields = (timeoutS: number | null): Partial<SandboxInfo> => ({
  idle_timeout_s: timeoutS === null ? undefined : Math.max(1, timeoutS),
  timeout_s: undefined,
  auto_resume_timeout_s: undefined,
  end_at: undefined,
  requested_end_at: undefined,
});

/** Returns the fields that a new timeout changes. Only an extension keeps an idle timeout. */
export function timeoutFields(
  info: SandboxInfo,
  request: SandboxTimeoutRequest,
  nowMs: number,
): Partial<SandboxInfo> {
  if (request.idle === true) return idleTimeoutFields(request.timeout_s);
  const fields = fixedTimeoutFields(info, request, nowMs);
  return request.extend_only === true ? fields : { ...fields, idle_timeout_s: undefined };
}

/**
 * Returns the fields that move the deadline. The timeout that applies after a resume stays, unless
 * there was none: a sandbox that was paused by a short timeout would otherwise pause again at once.
 */
function fixedTimeoutFields(
  info: SandboxInfo,
  { timeout_s, extend_only = false }: SandboxTimeoutRequest,
  nowMs: number,
): Partial<SandboxInfo> {
  const { timeout_s: usual, end_at: previous } = withoutTimeLimits(info);
  const given = timeout_s === null || timeout_s === 0 ? undefined : timeout_s;
  // A paused sandbox has no deadline. Its timeout starts when it is resumed.
  if (info.status === "PAUSED" && timeout_s !== null) return { timeout_s: given ?? usual };
  const end_at = endAfter(nowMs, timeout_s ?? undefined);
  const isLater = previous !== undefined && (end_at === undefined || end_at > previous);
  if (extend_only && !isLater) return {};
  const kept = timeout_s === null ? undefined : (usual ?? given);
  return { timeout_s: kept, end_at, requested_end_at: undefined };
}

/** Sets the ends that the limits give to the sandbox, and removes those of earlier limits. */
export function withTimeLimits(sandbox: SandboxInfo, quota: Quota, nowMs: number): SandboxInfo {
  if (sandbox.project === undefined || sandbox.status === "STOPPED") return sandbox;
  const info = withoutTimeLimits(sandbox);
  if (info.status === "PAUSED") {
    if (info.shutdown_pause?.for_suspension === true) return info;
    const pausedAt = info.paused_at === undefined ? nowMs : Date.parse(info.paused_at);
    const paused_until = endAfter(
      Math.max(pausedAt, resumedAtMs(info)),
      quota.max_paused_s ?? undefined,
    );
    return paused_until === undefined ? info : { ...info, paused_until };
  }
  if (info.status !== "RUNNING") return info;
  const { running_since = new Date(nowMs).toISOString(), ran_s = 0 } = info;
  const running = { ...info, running_since };
  const limitS = quota.max_lifetime_s ?? undefined;
  const end_at =
    limitS === undefined ? undefined : endAfter(Date.parse(running_since), limitS - ran_s);
  if (end_at === undefined || (info.end_at !== undefined && info.end_at < end_at)) return running;
  return { ...running, end_at, requested_end_at: info.end_at ?? null };
}

/**
 * A shorter timeout is accepted even if less lifetime is left: clients that renew a timeout
 * regularly must not fail shortly before the end.
 * @param timeoutS null asks for no end
 * @throws AppError quota_exceeded
 */
export function assertTimeoutAllowed(
  { project = "" }: Pick<SandboxInfo, "project">,
  { max_lifetime_s: limitS }: Quota,
  timeoutS: number | null | undefined,
): void {
  if (typeof limitS !== "number" || timeoutS === undefined) return;
  if (timeoutS === null) throw lifetimeRefusal(project, limitS, "this asks for no end", {});
  if (timeoutS <= limitS) return;
  const what = `this asks for a timeout of ${durationText(timeoutS)}`;
  throw lifetimeRefusal(project, limitS, what, { requested: timeoutS });
}

/** Call this before a sandbox runs again. @throws AppError quota_exceeded */
export function assertLifetimeLeft(info: SandboxInfo, { max_lifetime_s: limitS }: Quota): void {
  const { project = "", sandbox_id, ran_s = 0 } = info;
  // A timer may fire a moment early by the wall clock.
  if (typeof limitS !== "number" || Math.round(ran_s) < limitS) return;
  const what = `${sandbox_id} has run for ${durationText(ran_s)}`;
  throw lifetimeRefusal(project, limitS, what, { used: Math.round(ran_s) });
}
