/** Tells users which of a node's files has made an operation fail. */
import { findDiskFailure, isNoFile } from "./file-errors.ts";
import { AppError, errorText, type ErrorCode, type ErrorMeta } from "./errors.ts";

const BELOW_DATA = /^.*\/((?:sandboxes|templates|snapshots|builds|volumes|artifacts)\/.+)$/;

/** Leaves out the path of the data folder, which the users of a project should not see. */
const toFileName = (path: string): string =>
  BELOW_DATA.exec(path)?.[1] ?? path.slice(path.lastIndexOf("/") + 1);

/** Its message is fit for users. */
export class DamagedFile extends Error {
  /** @param problem completes "the file NAME …" */
  constructor(path: string, problem: string, cause?: unknown) {
    super(`the file ${toFileName(path)} ${problem}`, { cause });
  }
}

/** Names the file in the failure to read or parse it. The system's errors often lack the name. */
export function toDamagedFile(path: string, cause: unknown): DamagedFile {
  if (cause instanceof DamagedFile) return cause;
  if (isNoFile(cause)) return new DamagedFile(path, "is missing", cause);
  const isSystem = cause instanceof Error && "syscall" in cause && "code" in cause;
  return new DamagedFile(
    path,
    isSystem ? `cannot be used (${String(cause.code)})` : "is damaged",
    cause,
  );
}

/** @throws DamagedFile for any failure of `read` */
export async function readingFile<T>(
  path: string,
  read: (path: string) => T | Promise<T>,
): Promise<T> {
  try {
    return await read(path);
  } catch (error) {
    throw toDamagedFile(path, error);
  }
}

export const DISK_FULL = "the host's disk is full";

/** Describes the full disk or the file among an error's causes. Undefined when there is neither. */
export function findFileProblem(error: unknown): string | undefined {
  // Other programs report a full disk only as text.
  const isFull =
    findDiskFailure(error) === "disk_space_low" ||
    errorText(error).includes("No space left on device");
  if (isFull) return DISK_FULL;
  for (let at = error; at instanceof Error; at = at.cause) {
    if (at instanceof DamagedFile) return at.message;
    const path = "path" in at ? String(at.path) : "";
    if (BELOW_DATA.test(path)) return toDamagedFile(path, at).message;
  }
  return undefined;
}

/**
 * Responses hide an error's causes, so a full disk or a damaged file goes into the message. A save
 * that has run out of space gets the code of one that was refused for space beforehand.
 */
export function explainFailure(
  code: ErrorCode,
  what: string,
  cause: unknown,
  meta: ErrorMeta = {},
): AppError {
  const problem = findFileProblem(cause);
  const shown = code === "snapshot_failed" && problem === DISK_FULL ? "disk_space_low" : code;
  return new AppError(shown, problem === undefined ? what : `${what}: ${problem}`, { cause, meta });
}
