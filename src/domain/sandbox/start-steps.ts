/** Decides the steps of a sandbox's start. `control/lifecycle/starts.ts` executes them. */
import { isAppError } from "../base/errors.ts";
import type { SandboxInfo } from "./sandbox.ts";
import { isBootUnconfirmed } from "./unconfirmed-boot.ts";
import { abandonStart, countRestart } from "./wanted-changes.ts";
import type { Wanted } from "./wanted.ts";

export type StartStep =
  /** Becomes a member of the networks of its creation. */
  | "join"
  /** Fetches its volumes' disks, and keeps other guests from them until the boot has ended. */
  | "take_disks"
  /** Powers the guest off. */
  | "stop"
  /** Boots a stopped sandbox from its disk. */
  | "boot"
  /** Boots a paused sandbox from its disk. */
  | "resume"
  /** Gives the guest its addresses, and asks the guest whether the command runs. */
  | "connect"
  /** Mounts the volumes whose disks other guests have. */
  | "mount"
  /** Stores that the command has started, and then starts the command. */
  | "launch"
  /** Stores that the command has started, because the guest runs the command already. */
  | "adopt";

export interface Observed {
  readonly guest: "running" | "paused" | "stopping" | "stopped";
  /** As the row says. `none` if no client has given the sandbox a main command. */
  readonly main: "none" | "pending" | "started";
  /** The steps of this attempt. A later attempt begins without any, so each step is repeatable. */
  readonly done: ReadonlySet<StartStep>;
  /** From `take_disks`: a new boot would give the guest a further disk. */
  readonly lacksDisk?: boolean;
  /** From `connect`: the guest runs a main command. */
  readonly hasCommand?: boolean;
}

/** `wait` leaves the wanted state in the row, and `finish` removes it. */
export function nextStep(wanted: Wanted, observed: Observed): StartStep | "wait" | "finish" {
  const { state, cause } = wanted;
  const { guest, main, done } = observed;
  if (state === "stopped" && guest === "running") return "stop";
  if (wanted.joins !== undefined) return "join";
  if (done.has("launch") || done.has("adopt")) return "finish";
  if (guest === "stopping") return "wait";
  if (guest === "paused") return wanted.resumes === true ? "resume" : "wait";
  if (state === "stopped") return "finish";

  // A creation and a rollback bring their own guest. One boot is enough for an attempt, because
  // a guest may end by itself at once.
  const mayBoot = cause !== "creation" && cause !== "rollback" && !done.has("boot");
  if (mayBoot && (guest === "stopped" || main === "pending")) {
    if (!done.has("take_disks")) return "take_disks";
    if (guest === "stopped") return "boot";
    if (observed.lacksDisk === true) return "stop";
  }
  if (guest === "stopped") return "finish";

  const concernsCommand = main !== "none" && (state === "command" || cause === "rollback");
  if (concernsCommand && !done.has("connect")) return "connect";
  if ((state === "command" || cause === "creation") && !done.has("mount")) return "mount";
  if (!concernsCommand) return "finish";
  if (observed.hasCommand === true && main === "started") return "finish";
  // Apart from a rollback, a command beside a pending command comes from another sandbox's snapshot.
  if (observed.hasCommand === true && cause === "rollback") return "adopt";
  return state === "command" ? "launch" : "finish";
}

export interface StartFailure {
  readonly step: StartStep;
  readonly error: unknown;
  /** A caller gets the error, and decides about another attempt. */
  readonly isRequested: boolean;
}

/**
 * Reports whether the node continues a start after a failed step.
 * @param info the sandbox after that step
 */
function isStartRetried(info: SandboxInfo, { step, error, isRequested }: StartFailure): boolean {
  const { status, main, wanted } = info;
  if (wanted?.state === "stopped" || isBootUnconfirmed(info)) return true;
  const isSuspended = isAppError(error, "project_suspended");
  const mayPass = isSuspended || (isAppError(error) && error.row.retryable);
  // The restart policy has its own delays, and its own limit of attempts.
  if (status === "STOPPED" || step === "resume")
    return mayPass && !isRequested && wanted?.cause !== "policy";
  // A row must not go on saying that a command runs unless the guest has confirmed that.
  if (status === "PAUSED" || isSuspended || main?.pending !== true) return true;
  if (isAppError(error, "driver_unavailable") || isAppError(error, "daemon_draining")) return true;
  return !isRequested && (mayPass || step !== "launch");
}

/**
 * Reports whether a start that is given up powers off the guest that it has booted. A guest that has
 * refused the command stays, with the error in its row, so that its user can look for the cause.
 */
export const undoesBoot = (info: SandboxInfo, failure: StartFailure): boolean =>
  failure.step !== "launch" && !isStartRetried(info, failure);

/** Returns the fields that change after a failed step. */
export function toFailureFields(
  info: SandboxInfo,
  failure: StartFailure,
  nowMs: number,
): Partial<SandboxInfo> {
  const { step, error } = failure;
  const wanted = abandonStart(info);
  // Only a user can bring a network back, or make room in it.
  if (step === "join" && isAppError(error) && !error.row.retryable)
    return { wanted: wanted && { ...wanted, join_error: error.message } };
  if (isStartRetried(info, failure)) return {};
  if (info.wanted?.cause !== "policy") return { wanted };
  // A command that ends at once fails the boot, and uses up an attempt like any other end.
  const count = isAppError(error, "restore_failed") && countRestart(info, nowMs);
  // Only the start itself can have stopped the guest, because a user's stop replaces the start.
  return { wanted, stop_requested: undefined, ...count };
}
