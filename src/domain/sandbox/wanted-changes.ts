/** How a sandbox's wanted state follows from what happens during a start. */
import type { Caller } from "../access/roles.ts";
import { withoutUndefined } from "../base/fields.ts";
import type { RunSandboxRequest } from "./sandbox-requests.ts";
import type { SandboxInfo } from "./sandbox.ts";
import { isBootUnconfirmed } from "./unconfirmed-boot.ts";
import type { Wanted } from "./wanted.ts";

/** Returns what is left of a start that is given up: no command may run without its networks. */
export const abandonStart = ({ wanted }: SandboxInfo): Wanted | undefined =>
  wanted?.joins && { state: "idle", cause: "creation", joins: wanted.joins };

/** A start replaces an earlier start, and takes over its networks. */
export const replaceStart = (info: SandboxInfo, wanted: Wanted): Wanted =>
  withoutUndefined({ ...wanted, joins: info.wanted?.joins });

/** A stop replaces an unfinished start, whose guest must not stay without its command. */
export const toWantedAfterStop = (info: SandboxInfo): Wanted | undefined =>
  info.wanted === undefined || (info.status === "STOPPED" && !isBootUnconfirmed(info))
    ? abandonStart(info)
    : replaceStart(info, { state: "stopped", cause: "request" });

/** A start outlasts its guest only if the command has certainly not run. */
export function toWantedAfterExit(info: SandboxInfo): Wanted | undefined {
  const { wanted, main, lease } = info;
  const hasNotRun = main?.pending === true || lease !== undefined || wanted?.resumes === true;
  return hasNotRun && wanted?.state !== "stopped" ? wanted : abandonStart(info);
}

/** The copy of a guest that awaits its command gets the command too. */
export const toWantedOfCopy = ({ wanted }: SandboxInfo): Wanted | undefined =>
  wanted?.state === "command" ? { state: "command", cause: "creation" } : undefined;

export const countRestart = ({ restart_count = 0 }: SandboxInfo, nowMs: number) => ({
  restart_count: restart_count + 1,
  restarted_at: new Date(nowMs).toISOString(),
});

/** Returns the fields that change when a stopped sandbox has booted. */
export function toBootFields(
  stopped: SandboxInfo,
  { state, cause }: Wanted,
  nowMs: number,
): Partial<SandboxInfo> {
  if (state === "stopped") return {};
  if (cause === "lease") return { stop_keeps: undefined };
  const released = { stop_keeps: undefined, stop_requested: undefined };
  // A start on request resets the policy's count, and a restart must not renew the timeout.
  if (cause !== "policy") return { ...released, restart_count: undefined, restarted_at: undefined };
  const timeout = { end_at: stopped.end_at, requested_end_at: undefined };
  return { ...released, ...timeout, ...countRestart(stopped, nowMs) };
}

/** Returns undefined if the first boot leaves nothing to do. */
export function toWantedOfCreation(
  { boot, idle, main, networks = [], mounts = [], purpose }: RunSandboxRequest,
  caller: Caller | undefined,
): Wanted | undefined {
  // Without its memory, a snapshot lacks its main command.
  const state = boot === true && idle !== true && main === undefined ? "command" : "idle";
  const joins =
    networks.length > 0 ? withoutUndefined({ networks, role: caller?.role }) : undefined;
  const hasMounts = mounts.length > 0 && purpose === undefined;
  if (state === "idle" && joins === undefined && !hasMounts) return undefined;
  return withoutUndefined({ state, cause: "creation", joins } as const);
}

export function toWantedOfRollback({ status, main, wanted }: SandboxInfo): Wanted | undefined {
  if (status !== "RUNNING" || wanted?.state === "stopped") return undefined;
  const isIdle = main?.pending === true && wanted?.state !== "command";
  return { state: isIdle ? "idle" : "command", cause: "rollback" };
}
