/** Single operations of a guest's agent on files and folders. */
import { constants } from "node:os";
import { posix } from "node:path";
import type { GuestFile } from "../../domain/index.ts";
import type { AgentConnection } from "./agent-connection.ts";
import { readEntries } from "./entries.ts";
import { fileError } from "./errors.ts";
import { REQUEST, type Part } from "./frames.ts";
import { GuestError } from "./guest-stream.ts";

/** Flags with which a file is opened. */
export const OPEN = { forWriting: 1, onlyNew: 4, whole: 8 } as const;

/** Runs an operation on files. Returns the guest's error number, 0 for none, and its response. */
export async function workOn(
  connection: AgentConnection,
  what: string,
  path: string,
  { number = 0, uid = 0, gid = 0, rest = [] as readonly Part[] } = {},
): Promise<{ error: number; bytes: Buffer }> {
  const payload = [what.charCodeAt(0), number, uid, gid, path, ...rest];
  const { bytes, end } = await connection.open(REQUEST.fileWork, ...payload).collect();
  return { error: end.error || end.code, bytes };
}

/**
 * Opens a path and closes it again. Unlike `workOn`, this costs the guest no process.
 * @returns the guest's error number: 0 for a file, EISDIR for a folder
 */
export async function tryOpen(connection: AgentConnection, path: string): Promise<number> {
  const file = connection.open(REQUEST.open, 0, 0, 0, 0, 0n, path);
  try {
    await file.started;
    file.drop();
    return 0;
  } catch (error) {
    if (error instanceof GuestError) return error.errno;
    throw error;
  }
}

/** Describes a file, a folder, or a link itself. @throws AppError file_not_found, file_failed */
export async function readEntry(connection: AgentConnection, path: string): Promise<GuestFile> {
  const { error, bytes } = await workOn(connection, "e", path);
  const [entry] = error === 0 ? readEntries(bytes, posix.dirname(path)) : [];
  if (entry === undefined) throw fileError(path, error || constants.errno.ENOENT);
  return { ...entry, name: posix.basename(path), path };
}

/** Undefined for a file that is missing or too large, and for anything but a file. */
export async function readSmallFile(
  connection: AgentConnection,
  path: string,
  maxBytes: number,
): Promise<{ entry: GuestFile; bytes: Buffer } | undefined> {
  const entry = await readEntry(connection, path).catch(() => undefined);
  if (entry?.type !== "file") return undefined;
  const parts: Buffer[] = [];
  let size = 0;
  const stream = connection.open(REQUEST.open, 0, 0, 0, 0, 0n, path);
  for await (const { bytes } of stream.output()) {
    if ((size += bytes.length) > maxBytes) {
      stream.drop();
      return undefined;
    }
    parts.push(Buffer.from(bytes));
  }
  return { entry, bytes: Buffer.concat(parts) };
}

/**
 * Writes a file of the daemon's own, whose folder exists.
 * @returns the guest's error number, 0 for none
 */
export async function writeBytes(
  connection: AgentConnection,
  path: string,
  bytes: Buffer,
  { mode = 0o644, uid = 0, gid = 0, onlyNew = false } = {},
): Promise<number> {
  const flags = OPEN.forWriting | (onlyNew ? OPEN.onlyNew : 0);
  const file = connection.open(REQUEST.open, flags, mode, uid, gid, 0n, path);
  return (await file.feed([bytes], file.collect())).end.error;
}
