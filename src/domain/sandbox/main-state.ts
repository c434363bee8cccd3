/** Reads the state of a sandbox's main command. The sandbox may run while the command does not. */
import type { SandboxEnd } from "../guest/commands/end-reason.ts";
import type { SandboxInfo } from "./sandbox.ts";

type WithMain = Pick<SandboxInfo, "status" | "main" | "end">;

/** Also true while the sandbox is paused. */
export const isMainRunning = ({ status, main }: WithMain): boolean =>
  main?.pending !== true && (status === "RUNNING" || status === "PAUSED");

/** Returns how the command has last ended, also if it runs again by now. */
export const findMainEnd = ({ main, end }: WithMain): SandboxEnd | undefined =>
  (main?.pending === true ? undefined : end) ?? main?.earlier_end;
