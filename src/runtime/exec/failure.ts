/** Translates errors of the executable to errors for the driver's callers. */
import { explainFailure, isAppError, type ErrorCode } from "../../domain/index.ts";

const MEANINGS: Readonly<Record<string, ErrorCode>> = {
  not_running: "sandbox_not_found",
  no_space: "disk_space_low",
  unavailable: "driver_unavailable",
  unsupported: "driver_unsupported",
};

/**
 * Returns the error to throw for a failed call: with the code that the executable's own error code
 * stands for, or `code` otherwise. Errors that do not come from the executable, such as an abort's
 * reason, are returned unchanged.
 */
export function translateError(
  thrown: unknown,
  code: ErrorCode,
  what: string,
  meanings: Readonly<Record<string, ErrorCode>> = {},
): unknown {
  if (!isAppError(thrown, "driver_failed")) return thrown;
  const output = thrown.meta["driver_error"];
  const meaning = typeof output === "string" ? (meanings[output] ?? MEANINGS[output]) : undefined;
  return explainFailure(meaning ?? code, what, thrown, thrown.meta);
}
