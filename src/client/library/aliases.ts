/** Options that have both the API's name and the name that JavaScript programmers expect. */
import { invalidField } from "../../domain/core.ts";

export function readWorkingDir({ cwd, working_dir }: { cwd?: string; working_dir?: string }) {
  if (cwd !== undefined && working_dir !== undefined && cwd !== working_dir)
    throw invalidField("/cwd", "contradicts working_dir: give only one of them");
  return working_dir ?? cwd;
}

/** Returns seconds, or null for a `timeoutMs` of 0, which means no limit as in Node.js. */
export function readTimeout({
  timeoutMs,
  timeout_s,
}: {
  timeoutMs?: number;
  timeout_s?: number | null;
}) {
  if (timeoutMs === undefined || timeoutMs === null || timeoutMs === Infinity) return timeout_s;
  if (!Number.isFinite(timeoutMs) || timeoutMs < 0)
    throw invalidField("/timeoutMs", "must be a number of milliseconds, or 0 for no limit");
  if (timeout_s !== undefined && timeout_s !== timeoutMs / 1_000)
    throw invalidField("/timeoutMs", "contradicts timeout_s: give only one of them");
  return timeoutMs === 0 ? null : timeoutMs / 1_000;
}

/** A sandbox's timeout has whole seconds. */
export function readSandboxTimeout(options: Parameters<typeof readTimeout>[0]) {
  const seconds = readTimeout(options);
  return options.timeoutMs === undefined ? seconds : seconds && Math.ceil(seconds);
}
