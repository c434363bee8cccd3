/** Words errors for the command line, also those of the system and bugs in the program. */
import { errorText } from "../../domain/core.ts";

/** Errors of the system as Node.js words them: `EACCES: permission denied, open '/etc/x'`. */
const SYSTEM_ERROR = /\bE[A-Z0-9]{2,}: ([^,:\n]+), \w+(?: '([^'\n]+)')?(?: -> '([^'\n]+)')?/g;

const REWORDED: Readonly<Record<string, string>> = {
  "illegal operation on a directory": "it is a folder",
};

/**
 * Returns an error with its causes. Errors of the system read `/etc/x: permission denied`, without
 * the path if the text before has named it.
 */
export const formatError = (error: unknown): string =>
  errorText(error).replaceAll(
    SYSTEM_ERROR,
    (_all, what: string, from: string | undefined, to: string | undefined, at: number, text) => {
      const path = to ?? from;
      const isNamed = path === undefined || String(text).slice(0, at).includes(path);
      return `${isNamed ? "" : `${path}: `}${REWORDED[what] ?? what}`;
    },
  );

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

/**
 * Messages for errors that no command expects: system errors, and bugs in the program. Describes an
 * error of any kind in one line, and never with a stack.
 */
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
