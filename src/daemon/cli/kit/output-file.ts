/** Checks files that commands write before the work begins, which may take minutes. */
import { constants } from "node:fs";
import { access, open, stat, rename, rm, type FileHandle } from "node:fs/promises";
import { dirname, resolve } from "node:path";
import type { Readable } from "node:stream";
import { AppError, isAppError } from "../../../domain/core.ts";
import { writeExactly } from "../../../storage/durable.ts";

const refuse = (message: string, cause?: unknown): AppError =>
  new AppError("invalid_request", message, { cause });

/**
 * How a command writes its file: as a new one, by replacing an existing one once the new one is
 * complete, or into whatever has that name, which may be a device.
 */
type Manner = "create" | "replace" | "write";

/**
 * @param path as the user has given it
 * @param advice what to do if the file exists and must not
 * @throws AppError invalid_request if the file cannot be written there in that manner
 */
export async function checkOutput(
  path: string,
  manner: Manner,
  advice = "remove it, or name another file",
): Promise<void> {
  // Scripts pass a variable that is not set.
  if (path === "") throw refuse("the name of the file to write is blank");
  const found = await stat(path).catch(() => undefined);
  if (found?.isDirectory()) throw refuse(`${path} is a folder: name a file in it`);
  if (path.endsWith("/")) throw refuse(`${path} ends with a slash: name a file`);
  if (found !== undefined && manner === "create") {
    throw refuse(`${path} exists already: ${advice}`);
  }
  if (found !== undefined && manner === "write") return;
  if (found?.isFile() === false) throw refuse(`${path} is not a regular file`);
  const folder = dirname(resolve(path));
  const parent = await stat(folder).catch((cause: unknown) => {
    throw refuse(`${path} cannot be written`, cause);
  });
  if (!parent.isDirectory()) throw refuse(`${path} cannot be written: ${folder} is not a folder`);
  await access(folder, constants.W_OK | constants.X_OK).catch((cause: unknown) => {
    throw refuse(`${path} cannot be written`, cause);
  });
}

const FULL = new Set(["ENOSPC", "EDQUOT"]);

/**
 * Names the file in an error of the system while it was written, which has no path then. Other
 * errors, such as those of the content's source, are returned as they are.
 */
export function writeFailure(path: string, error: unknown): unknown {
  if (isAppError(error) || !(error instanceof Error && "syscall" in error)) return error;
  const isWrite = error.syscall === "write" || error.syscall === "fsync";
  if (!isWrite) return error;
  const isFull = "code" in error && FULL.has(String(error.code));
  return new AppError(isFull ? "disk_space_low" : "internal", `${path} cannot be written`, {
    cause: error,
  });
}

const ZERO_BLOCK = Buffer.alloc(4_096);

/** Skips the blocks of the file for which `bytes` has only zeros. */
async function writeData(output: FileHandle, bytes: Uint8Array, position: number): Promise<void> {
  let start = 0;
  for (let at = 0, end: number; at < bytes.length; at = end) {
    end = Math.min(bytes.length, at + ZERO_BLOCK.length - ((position + at) % ZERO_BLOCK.length));
    if (ZERO_BLOCK.compare(bytes, at, end, 0, end - at) !== 0) continue;
    if (start < at) await writeExactly(output, bytes.subarray(start, at), position + start);
    start = end;
  }
  await writeExactly(output, bytes.subarray(start), position + start);
}

/** Writes and flushes the file. @returns its size */
async function writeSparse(output: FileHandle, body: AsyncIterable<Uint8Array>): Promise<number> {
  let size = 0;
  for await (const bytes of body) {
    await writeData(output, bytes, size);
    size += bytes.length;
  }
  await output.truncate(size);
  await output.sync();
  return size;
}

/**
 * Gives the file its name only when it is complete, so that a part never passes for the whole.
 * Zeros become holes, because most of a root filesystem is free space. Only the user may read the
 * file, because it has a guest's memory, disk or variables.
 * @param checkSize throws to refuse the content
 */
export async function writeFileWhole(
  body: Readable,
  file: string,
  checkSize?: (bytes: number) => void,
): Promise<void> {
  const partial = `${file}.part`;
  // A body may fail while the file is being created. Reading the body then throws that error.
  body.on("error", () => undefined);
  let output: FileHandle | undefined;
  try {
    output = await open(partial, "wx", 0o600);
    const size = await writeSparse(output, body).finally(() => output?.close());
    checkSize?.(size);
    await rename(partial, file);
  } catch (error) {
    body.destroy();
    if (output !== undefined) await rm(partial, { force: true });
    throw writeFailure(file, error);
  }
}
