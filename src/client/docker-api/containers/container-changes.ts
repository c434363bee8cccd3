/** Compares two states of a container's sandbox. */
import { type SandboxInfo, findMainEnd, isMainRunning } from "../../../domain/index.ts";

/** Returns the actions of docker's events. One comparison may find several changes. */
export function listActions(before: SandboxInfo | undefined, now: SandboxInfo): string[] {
  const hasStarted =
    now.main?.pending !== true && now.main?.started_at !== before?.main?.started_at;
  const hasDied = findMainEnd(now)?.at !== (before && findMainEnd(before)?.at);
  const health = now.main?.health ?? "starting";
  return [
    before === undefined && "create",
    hasDied && isMainRunning(now) && "die",
    hasStarted && "start",
    before !== undefined && before.name !== now.name && "rename",
    before?.status !== "PAUSED" && now.status === "PAUSED" && "pause",
    before?.status === "PAUSED" && now.status === "RUNNING" && "unpause",
    health !== "starting" && health !== before?.main?.health && `health_status: ${health}`,
    hasDied && now.end?.reason === "out_of_memory" && "oom",
    hasDied && !isMainRunning(now) && "die",
    now.status === "DELETED" && "destroy",
  ].filter((action) => action !== false);
}

/** Is equal for states that `listActions` cannot tell apart. */
export function toStateKey(sandbox: SandboxInfo): string {
  const { name, status, main } = sandbox;
  const run = [main?.pending === true, main?.started_at, main?.health, findMainEnd(sandbox)?.at];
  return JSON.stringify([name, status, ...run]);
}

/** Reports whether `now` is the end of the run of `before`, and so the later of the two states. */
export const isEndOfRun = (before: SandboxInfo, now: SandboxInfo): boolean =>
  isMainRunning(before) &&
  now.status === "STOPPED" &&
  now.main?.pending !== true &&
  now.main?.started_at === before.main?.started_at;
