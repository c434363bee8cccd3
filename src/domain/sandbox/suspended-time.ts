/**
 * Stops a sandbox's clocks while its project is suspended. The project sums the lengths of its
 * suspensions, and the sandbox's row has the part of that sum by which its deadlines were extended.
 * So each suspension counts once, also after a crash or a move, and on a node that has missed it.
 */
import type { SuspensionState } from "../access/project-suspension.ts";
import { withoutUndefined } from "../base/fields.ts";
import { endRun, withoutTimeLimits } from "./lifetime.ts";
import { waitsForMemory } from "./memory-wait.ts";
import type { SandboxInfo } from "./sandbox.ts";
import type { SandboxEvent } from "./state.ts";

/** Time in which a client can renew a timeout after the resume. */
const MIN_LEFT_MS = 60_000;

const toTimestamp = (ms: number): string => new Date(ms).toISOString();

/** Returns the time by which the sandbox's deadlines have yet to be extended. */
export const pendingExtensionMs = (info: SandboxInfo, project: SuspensionState): number =>
  Math.max(0, (project.past_suspensions?.total_ms ?? 0) - (info.project_suspended_ms ?? 0));

function extendDeadlines(
  sandbox: SandboxInfo,
  project: SuspensionState,
  nowMs: number,
): SandboxInfo {
  const byMs = pendingExtensionMs(sandbox, project);
  if (byMs === 0 || project.past_suspensions === undefined) return sandbox;
  const { total_ms, ended_at } = project.past_suspensions;
  const extend = (at: string | undefined): string | undefined => {
    if (at === undefined) return undefined;
    const atMs = Date.parse(at) + byMs;
    // A timeout that had expired before the suspension must not allow a restart again.
    const staysOver = sandbox.status === "STOPPED" && atMs <= Date.parse(ended_at);
    return staysOver ? at : toTimestamp(Math.max(atMs, nowMs + MIN_LEFT_MS));
  };
  const info = withoutTimeLimits(sandbox);
  const { shutdown_pause: pause, running_since: since } = info;
  return withoutUndefined({
    ...info,
    end_at: extend(info.end_at),
    shutdown_pause: pause && withoutUndefined({ ...pause, end_at: extend(pause.end_at) }),
    running_since: since && toTimestamp(Math.min(nowMs, Date.parse(since) + byMs)),
    project_suspended_ms: total_ms,
    project_resumed_at: toTimestamp(nowMs),
  });
}

/** Returns the sandbox to which the event is to be applied. */
export function withSuspendedTime(
  sandbox: SandboxInfo,
  { type }: SandboxEvent,
  project: SuspensionState,
  nowMs: number,
): SandboxInfo {
  const { suspended, past_suspensions: past } = project;
  if (type === "start" && past !== undefined)
    return { ...sandbox, project_suspended_ms: past.total_ms, project_resumed_at: undefined };
  const info = extendDeadlines(sandbox, project, nowMs);
  // A guest may have been frozen since then, which must not use up its lifetime.
  return suspended !== undefined && (type === "pause" || type === "exit")
    ? endRun(info, suspended.at)
    : info;
}

/** Has the time that is left instead of a deadline, because the resume may have to wait for memory. */
export function toSuspensionPause(
  info: SandboxInfo,
  suspendedAt: string,
): SandboxInfo["shutdown_pause"] {
  const { end_at, asleep_since } = withoutTimeLimits(info);
  return withoutUndefined({
    for_suspension: true,
    left_s:
      end_at === undefined
        ? undefined
        : Math.ceil(Math.max(MIN_LEFT_MS, Date.parse(end_at) - Date.parse(suspendedAt)) / 1_000),
    was_asleep: asleep_since === undefined || waitsForMemory(info) ? undefined : true,
  });
}

export const isPausedForSuspension = ({ status, shutdown_pause }: SandboxInfo): boolean =>
  status === "PAUSED" && shutdown_pause?.for_suspension === true;
