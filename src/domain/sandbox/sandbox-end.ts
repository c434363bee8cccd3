/** Describes for users why a sandbox ended. */
import type { SandboxEnd } from "../guest/commands/end-reason.ts";
import type { SandboxInfo } from "./sandbox.ts";

const END_TEXTS = {
  exited: "its command ended",
  out_of_memory: "it ran out of memory",
  powered_off: "it was powered off from inside",
  timed_out: "its time was over",
  killed: "it was killed",
  node_lost: "its host went down",
  unknown: "it ended by itself, and nobody saw why",
} as const satisfies Record<SandboxEnd["reason"], string>;

/** Says why a sandbox ended, for people: "its command ended with code 7". */
export function endText(end: SandboxEnd): string {
  const { reason, exit_code: code, signal, detail, exceeded } = end;
  if (exceeded !== undefined && detail !== undefined) return detail;
  if (end.by_stop === true) return "it was stopped";
  const how =
    signal !== undefined ? ` by signal ${signal}` : code !== undefined ? ` with code ${code}` : "";
  const more = detail === undefined ? "" : `: ${detail}`;
  return `${END_TEXTS[reason]}${reason === "exited" ? how : ""}${more}`;
}

/** The status for people. The last known status of an unreachable sandbox would mislead. */
export function sandboxState(
  sandbox: Pick<SandboxInfo, "status" | "unreachable" | "asleep_since">,
) {
  if (sandbox.unreachable === true) return "UNREACHABLE";
  return sandbox.asleep_since === undefined ? sandbox.status : "ASLEEP";
}

/**
 * Adds advice to a sandbox that its node has stopped. The note is not stored, because a stored
 * note keeps a sandbox from moving.
 */
export function withStopNote(info: SandboxInfo): SandboxInfo {
  const { status, end, note } = info;
  if (status !== "STOPPED" || end?.exceeded === undefined || note !== undefined) return info;
  const advice = "its disk is kept: copy its files, or free space and start it again";
  return { ...info, note: `${endText(end)}; ${advice}` };
}

const SIGNALLED = 128;
const SIGKILL = 9;

/** Returns the exit code as a shell reports it. A command that did not exit counts as killed. */
export const toExitCode = (end: SandboxEnd | undefined): number =>
  end?.exit_code ?? SIGNALLED + (end?.signal ?? SIGKILL);
