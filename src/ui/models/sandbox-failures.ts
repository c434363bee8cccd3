/** Tells a sandbox that has failed from one that has finished or was stopped. Pure. */
import { type SandboxEnd, type SandboxInfo, endText, toExitCode } from "../../domain/index.ts";
import { type Status, sandboxStatus, status } from "../frame/status.ts";

type Judged = Pick<
  SandboxInfo,
  "status" | "end" | "main" | "restart_error" | "unreachable" | "asleep_since"
>;

/**
 * The exit codes after SIGINT, SIGKILL and SIGTERM. A sandbox does not record that its stop was
 * requested, but Ctrl-C, `stop` and `kill` end its command by these signals.
 */
const STOP_CODES: readonly number[] = [130, 137, 143];

function isFailure(end: SandboxEnd, isDeleted: boolean): boolean {
  switch (end.reason) {
    case "exited":
      return toExitCode(end) !== 0 && !STOP_CODES.includes(toExitCode(end));
    case "killed":
      // A deletion on request has this reason too.
      return !isDeleted || end.exceeded !== undefined;
    case "powered_off":
    case "timed_out":
      return false;
    case "out_of_memory":
    case "node_lost":
    case "unknown":
      return true;
  }
}

/** Like `endText`, but begins with what differs, because a row may cut the text. */
export function shortEndText(end: SandboxEnd): string {
  const { reason, exit_code, signal, detail } = end;
  if (reason !== "exited" || detail !== undefined) return endText(end);
  if (signal !== undefined) return `signal ${signal}`;
  return exit_code === undefined ? endText(end) : `exit code ${exit_code}`;
}

/** Returns the cause, or undefined if the sandbox has not failed. */
export function findFailure({ status: state, end, main, restart_error }: Judged) {
  if (state !== "STOPPED" && state !== "DELETED") return undefined;
  const error = main?.error?.detail ?? restart_error;
  if (error !== undefined) return error;
  return end !== undefined && isFailure(end, state === "DELETED") ? shortEndText(end) : undefined;
}

/** The status for people. The last known status of an unreachable sandbox would mislead. */
export function shownStatus(box: Judged): Status {
  if (box.unreachable === true) return status("UNREACHABLE");
  if (findFailure(box) !== undefined) return status("FAILED");
  if (box.asleep_since !== undefined) return status("ASLEEP");
  const isUnhealthy = box.status === "RUNNING" && box.main?.health === "unhealthy";
  return isUnhealthy ? status("UNHEALTHY") : sandboxStatus(box.status);
}
