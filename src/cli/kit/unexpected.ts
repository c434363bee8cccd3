/** Messages for errors that no command expects: system errors, and bugs in the program. */
import { formatError } from "./error-text.ts";

const SYSTEM_ERRORS: Readonly<Record<string, string>> = {
  ENOENT: "does not exist",
  EEXIST: "exists already",
  EACCES: "cannot be accessed: permission denied",
  EPERM: "cannot be changed: permission denied",
  EROFS: "cannot be written: the file system is read-only",
  EISDIR: "is a folder",
  ENOTDIR: "lies below a file, not a folder",
  ENOSPC: "cannot be written: the disk is full",
  EDQUOT: "cannot be written: the quota is used up",
};

/** Errors that the JavaScript engine throws. Their messages tell a user nothing. */
const FAULTS = [TypeError, ReferenceError, RangeError, SyntaxError];

/** Describes an error of any kind in one line, and never with a stack. */
export function unexpectedText(error: unknown): string {
  if (error instanceof Error && "code" in error) {
    const path = "path" in error && typeof error.path === "string" ? error.path : undefined;
    const description = SYSTEM_ERRORS[String(error.code)];
    if (path !== undefined && description !== undefined) return `${path} ${description}`;
  }
  const text = formatError(error);
  return FAULTS.some((kind) => error instanceof kind)
    ? `templatecenter has a fault here, please report it: ${text}`
    : text;
}
