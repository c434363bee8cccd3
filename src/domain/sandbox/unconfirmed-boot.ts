/**
 * A boot whose result the driver has lost. The row stays as a crash would have left it, and gets a
 * note. The next survey of the host finds out whether the guest runs, and removes the note.
 */
import { AppError, isAppError } from "../base/errors.ts";
import type { SandboxInfo } from "./sandbox.ts";

export const UNCONFIRMED_BOOT = "the result of its boot is not known yet";

export const mayHaveSucceeded = (error: unknown): boolean =>
  isAppError(error, "driver_unavailable") && error.meta["may_have_succeeded"] === true;

export const isBootUnconfirmed = ({ note }: SandboxInfo): boolean => note === UNCONFIRMED_BOOT;

/** @throws AppError sandbox_unavailable */
export function assertBootConfirmed(info: SandboxInfo): void {
  if (!isBootUnconfirmed(info)) return;
  const what = `sandbox ${info.sandbox_id} cannot be started now: ${UNCONFIRMED_BOOT}`;
  throw new AppError("sandbox_unavailable", what);
}
