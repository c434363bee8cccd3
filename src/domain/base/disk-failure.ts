/** Recognises errors of the host's disk. They are not bugs, and may be temporary. */
import { isAppError, type ErrorCode } from "./errors.ts";

const CODES = new Map<unknown, ErrorCode>([
  ["ENOSPC", "disk_space_low"],
  ["EDQUOT", "disk_space_low"],
  ["EROFS", "storage_not_writable"],
  ["EIO", "storage_not_writable"],
]);
const MAX_CAUSES = 6;

/** Returns the code for an error that the disk has caused, however it was wrapped. */
export function findDiskFailure(error: unknown): ErrorCode | undefined {
  for (let at = error, left = MAX_CAUSES; at instanceof Error && left > 0; at = at.cause, left--) {
    const code = "code" in at ? CODES.get(at.code) : undefined;
    if (code !== undefined) return code;
  }
  return undefined;
}

/** Returns the code under which users see any error. */
export const toErrorCode = (error: unknown): ErrorCode =>
  isAppError(error) && error.code !== "internal"
    ? error.code
    : (findDiskFailure(error) ?? "internal");
