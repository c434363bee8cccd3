/** Tells a path that does not exist from one that cannot be checked now. */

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
