/** Reads the state of a sandbox's main command. The sandbox may run while the command does not. */
import { AppError } from "../base/errors.ts";
import { withoutUndefined } from "../base/fields.ts";
import type { SandboxEnd } from "../guest/commands/end-reason.ts";
import type { MainRequest, MainState } from "../guest/commands/main-command.ts";
import { isPrompt } from "../guest/commands/prompt.ts";
import type { SandboxInfo } from "./sandbox.ts";

type WithMain = Pick<SandboxInfo, "status" | "main" | "end">;

/** Also true while the sandbox is paused. */
export const isMainRunning = ({ status, main }: WithMain): boolean =>
  main?.pending !== true && (status === "RUNNING" || status === "PAUSED");

/** A terminal never reports the end of its input, so a shell on a terminal waits for ever. */
const awaitsInput = ({ stdin, terminal, command }: MainRequest): boolean =>
  stdin === true || (terminal !== undefined && isPrompt(command));

/** Whether the sandbox is deleted when its client has lost its connection, and does not return. */
export const needsClient = ({ delete_when, main }: Pick<SandboxInfo, "main" | "delete_when">) =>
  delete_when === "detached" && (main?.runs_unattended !== true || main.pending === true);

/** Returns how the command has last ended, also if it runs again by now. */
export const findMainEnd = ({ main, end }: WithMain): SandboxEnd | undefined =>
  (main?.pending === true ? undefined : end) ?? main?.earlier_end;

export const toStartedMain = (
  { main: before, delete_when }: Pick<SandboxInfo, "main" | "delete_when">,
  request: MainRequest,
  started_at: string,
): MainState =>
  withoutUndefined({
    started_at,
    earlier_end: before?.earlier_end,
    runs_unattended: (delete_when === "detached" && !awaitsInput(request)) || undefined,
    health: request.health_check && ("starting" as const),
  });

/** @throws AppError wrong_status unless the sandbox is stopped, or its main command is pending */
export function assertStartable({ sandbox_id, status, main }: SandboxInfo): void {
  if (status === "STOPPED" || (status === "RUNNING" && main?.pending === true)) return;
  const advice = status === "PAUSED" ? ": resume it instead" : "";
  throw new AppError("wrong_status", `sandbox ${sandbox_id} is ${status}, not STOPPED${advice}`);
}

/** Like `assertStartable`, and refuses to take the command from an unfinished start. */
export function assertIdleStartable(info: SandboxInfo): void {
  assertStartable(info);
  if (info.wanted?.state !== "command") return;
  const what = `sandbox ${info.sandbox_id} is being started with its command: stop it first`;
  throw new AppError("wrong_status", what);
}

/** Like `assertStartable`, and refuses a sandbox without a main command. */
export function assertMainStartable(info: SandboxInfo): void {
  const { sandbox_id, status, main } = info;
  if (main === undefined || (status === "RUNNING" && main.pending !== true))
    throw new AppError("wrong_status", `sandbox ${sandbox_id} has no pending main command`);
  assertStartable(info);
}
