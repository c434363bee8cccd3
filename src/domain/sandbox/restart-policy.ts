/** Decides whether and when a node starts a stopped sandbox again, by docker's policies. */
import { backoffMs } from "../base/backoff.ts";
import type { SandboxInfo } from "./sandbox.ts";

const DELAY = { firstMs: 100, maxMs: 60_000 };
/** After a run of this length, a sandbox is restarted without a delay. */
const STABLE_MS = 10_000;

export const hasRestartPolicy = ({ restart = "no" }: Pick<SandboxInfo, "restart">): boolean =>
  restart !== "no";

export function wantsRestart(info: SandboxInfo, nowMs: number): boolean {
  const { status, restart = "", restart_count = 0, stop_requested, end, end_at } = info;
  if (status !== "STOPPED" || !hasRestartPolicy(info) || stop_requested === true) return false;
  // As in docker, a policy applies only to a command that has been started.
  if (info.main !== undefined && info.main.started_at === undefined) return false;
  // A guest that has filled the disk would do so again, and a restart must not renew a timeout.
  if (end?.exceeded !== undefined || Date.parse(end_at ?? "") <= nowMs) return false;
  const [policy, limit] = restart.split(":");
  if (policy !== "on-failure") return true;
  const hasSucceeded = end?.reason === "powered_off" || end?.exit_code === 0;
  // As in docker, 0 sets no limit.
  return !hasSucceeded && restart_count < (Number(limit) || Infinity);
}

/** Returns the time until the next restart, which doubles for a sandbox that keeps ending early. */
export function restartDelayMs(
  { restarted_at, restart_count = 1, end }: SandboxInfo,
  nowMs: number,
): number {
  if (restarted_at === undefined) return 0;
  const [began, ended] = [Date.parse(restarted_at), Date.parse(end?.at ?? restarted_at)];
  // After a failed boot, the end is that of an earlier run.
  const waitedMs = nowMs - Math.max(began, ended);
  // A negative time means that the host's clock was set back.
  if (ended - began >= STABLE_MS || waitedMs < 0) return 0;
  return Math.max(0, backoffMs(DELAY, restart_count) - waitedMs);
}

/** Undefined for a sandbox without a policy. */
export function restartText({ restart, restart_count: count }: SandboxInfo): string | undefined {
  return count === undefined
    ? restart
    : `${restart}, ${count} ${count === 1 ? "time" : "times"} so far`;
}
