/** A folder or file of this machine that a sandbox sees. */
import { existsSync, mkdirSync, realpathSync, statSync } from "node:fs";
import { posix } from "node:path";
import { AppError } from "../../domain/core.ts";
import type { GuestFolder } from "../../domain/index.ts";

/** The only device that can be a source. It hides a file. */
export const NULL_SOURCE = "/dev/null";

export interface HostFolder extends GuestFolder {
  /** Absolute, and without links. */
  readonly source: string;
}

/** @throws AppError invalid_request */
export function resolveHostFolder(
  typed: string,
  path: string,
  { readOnly = false, creates = false },
): HostFolder {
  const refusal = (why: string, cause?: unknown) =>
    new AppError("invalid_request", `${typed} cannot be mounted${why}`, { cause });
  if (process.platform !== "linux") throw refusal(": only a client on Linux serves folders");
  let source: string;
  try {
    if (creates && !existsSync(typed)) mkdirSync(typed, { recursive: true });
    source = realpathSync.native(typed);
  } catch (cause) {
    throw refusal("", cause);
  }
  const stats = statSync(source);
  const is_file = stats.isFile() || source === NULL_SOURCE;
  if (!is_file && !stats.isDirectory()) throw refusal(": it is no folder or regular file");
  return { source, path: posix.resolve("/", path), is_file, read_only: readOnly };
}

/** The daemon does not learn where the files are. */
export const toGuestFolder = ({ path, is_file, read_only }: GuestFolder): GuestFolder => ({
  path,
  is_file,
  read_only,
});
