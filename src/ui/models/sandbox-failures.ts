/** Tells a sandbox that has failed from one that has finished or was stopped. Pure. */
import {
  type SandboxEnd,
  type SandboxInfo,
  endText,
  toExitCode,
  sandboxState,
} from "../../domain/index.ts";
import { type Status, sandboxStatus, status } from "../frame/status.ts";

type Judged = Pick<
  SandboxInfo,
  "status" | "end" | "main" | "restart_error" | "unreachable" | "asleep_since"
>;

/** The exit codes after SIGINT, SIGKILL and SIGTERM, by which Ctrl-C and `kill` end a command. */
const STOP_CODES: readonly number[] = [130, 137, 143];

function isFailure(end: SandboxEnd, isDeleted: boolean): boolean {
  switch (end.reason) {
    case "exited":
      return end.by_stop !== true && toExitCode(end) !== 0 && !STOP_CODES.includes(toExitCode(end));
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
  if (reason !== "exited" || detail !== undefined || end.by_stop === true) return endText(end);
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

/** The command line's status, which also marks a command that has failed or is unhealthy. */
export function shownStatus(box: Judged): Status {
  const state = sandboxState(box);
  if (state === "UNREACHABLE" || state === "ASLEEP") return status(state);
  if (state === "STOPPED" && findFailure(box) !== undefined) return status("FAILED");
  const isUnhealthy = state === "RUNNING" && box.main?.health === "unhealthy";
  return isUnhealthy ? status("UNHEALTHY") : sandboxStatus(state);
}
