/** Recognises errors of the host's file system: a path that is missing, and a disk that fails. */
import { isAppError, type ErrorCode } from "./errors.ts";

/** Reports whether a file operation failed because the path does not exist. */
export const isNoFile = (error: unknown): boolean =>
  error instanceof Error && "code" in error && error.code === "ENOENT";

/** Handles the failure of a listing. @throws every error except that the path does not exist */
export function noneIfMissing(error: unknown): [] {
  if (isNoFile(error)) return [];
  throw error;
}

/** Like `noneIfMissing`, for a path that may also be a plain file. */
export const noneIfNoFolder = (error: unknown): [] =>
  error instanceof Error && "code" in error && error.code === "ENOTDIR" ? [] : noneIfMissing(error);

/** Errors of the disk are not bugs, and may be temporary. */
const DISK_CODES = new Map<unknown, ErrorCode>([
  ["ENOSPC", "disk_space_low"],
  ["EDQUOT", "disk_space_low"],
  ["EROFS", "storage_not_writable"],
  ["EIO", "storage_not_writable"],
]);
const MAX_CAUSES = 6;

/** Returns the code for an error that the disk has caused, however it was wrapped. */
export function findDiskFailure(error: unknown): ErrorCode | undefined {
  for (let at = error, left = MAX_CAUSES; at instanceof Error && left > 0; at = at.cause, left--) {
    const code = "code" in at ? DISK_CODES.get(at.code) : undefined;
    if (code !== undefined) return code;
  }
  return undefined;
}

/** Returns the code under which users see any error. */
export const toErrorCode = (error: unknown): ErrorCode =>
  isAppError(error) && error.code !== "internal"
    ? error.code
    : (findDiskFailure(error) ?? "internal");
