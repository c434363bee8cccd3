/** Says in forms when a sandbox will be deleted or paused without a further request. Pure. */
import { type Quota, type SandboxInfo, durationText } from "../../domain/index.ts";

/** Choices for a timeout: as the command takes it, and in words. */
export const TIMES = [
  ["15m", "15 minutes"],
  ["1h", "1 hour"],
  ["4h", "4 hours"],
  ["1d", "1 day"],
  ["7d", "7 days"],
] as const;

export const timeoutVerb = ({ on_timeout }: SandboxInfo): "paused" | "deleted" =>
  on_timeout === "pause" ? "paused" : "deleted";

/** Names the timeouts that begin when the sandbox, or a copy of it, runs again. */
export function runEffects(box: SandboxInfo, subject: string, event: string): string[] {
  const { timeout_s, idle_timeout_s } = box;
  const times = [
    ...(timeout_s ? [`${durationText(timeout_s)} after ${event}`] : []),
    ...(idle_timeout_s ? [`after ${durationText(idle_timeout_s)} without use`] : []),
  ];
  return times.length === 0 ? [] : [`${subject} is ${timeoutVerb(box)} ${times.join(", or ")}.`];
}

/** Names the rules that delete the sandbox while it is paused or stopped. */
export function restEffects(box: SandboxInfo, state: "paused" | "stopped", quota: Quota): string[] {
  const { delete_after_s: own, project = "", end_at } = box;
  const limit = state === "paused" ? quota.max_paused_s : undefined;
  const keepsTimeout = state === "stopped" && end_at !== undefined;
  return [
    ...(own ? [`It is deleted when it has been ${state} for ${durationText(own)}.`] : []),
    ...(limit
      ? [
          `A limit of project ${project} deletes it when it has been paused for ${durationText(limit)}.`,
        ]
      : []),
    ...(keepsTimeout && box.on_timeout !== "pause"
      ? ["Its timeout continues, and deletes it also while it is stopped."]
      : []),
  ];
}
