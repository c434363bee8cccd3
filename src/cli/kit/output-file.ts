/**
 * The files that commands write. Each is checked before the work begins, which may take minutes,
 * and is on the disk when its command ends.
 */
import { randomUUID } from "node:crypto";
import { constants } from "node:fs";
import { access, open, stat, rename, rm, type FileHandle } from "node:fs/promises";
import { dirname, join, resolve } from "node:path";
import type { Readable } from "node:stream";
import { AppError, isAppError } from "../../domain/core.ts";
import { syncFolder, writeExactly } from "../../system/durable.ts";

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

function cannotWrite(path: string, cause: Error): AppError {
  const isFull = "code" in cause && FULL.has(String(cause.code));
  return new AppError(isFull ? "disk_space_low" : "internal", `${path} cannot be written`, {
    cause,
  });
}

/**
 * Names the file in an error of the system while it was written, which has no path then. Other
 * errors, such as those of the content's source, are returned as they are.
 */
export function writeFailure(path: string, error: unknown): unknown {
  if (isAppError(error) || !(error instanceof Error && "syscall" in error)) return error;
  const isWrite = error.syscall === "write" || error.syscall === "fsync";
  return isWrite ? cannotWrite(path, error) : error;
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

/** @returns the size of the file */
async function writeSparse(output: FileHandle, body: AsyncIterable<Uint8Array>): Promise<number> {
  let size = 0;
  for await (const bytes of body) {
    await writeData(output, bytes, size);
    size += bytes.length;
  }
  await output.truncate(size);
  return size;
}

/** The user may write to a folder without reading it, and some file systems flush no folders. */
const UNFLUSHABLE = new Set(["EACCES", "EINVAL"]);

/** Makes the name of a file survive a power cut. */
export const flushName = (file: string): Promise<void> =>
  syncFolder(dirname(file)).catch((error: unknown) => {
    if (!UNFLUSHABLE.has((error as NodeJS.ErrnoException).code ?? "")) throw error;
  });

/** Makes a file that was written in place survive a power cut. Skips pipes and devices. */
export async function flushOutput(file: string): Promise<void> {
  if (!(await stat(file)).isFile()) return;
  const output = await open(file, "a");
  await output.sync().finally(() => output.close());
  await flushName(file);
}

/**
 * Gives the file its name only when it is complete and flushed, so that a part never passes for the
 * whole. Only the user may read the file, because it has a guest's memory, disk or variables.
 * @param write throws to refuse the content
 * @param chooseName may give the file another name in the same folder
 */
export async function writeOutput<T>(
  file: string,
  write: (output: FileHandle) => Promise<T>,
  chooseName: (result: T) => string = () => file,
): Promise<T> {
  // The name is new each time, so that the file of a killed run never blocks the next run.
  const partial = join(dirname(file), `templatecenter-${randomUUID()}.part`);
  const output = await open(partial, "wx", 0o600).catch((cause: unknown) => {
    throw cannotWrite(file, cause as Error);
  });
  try {
    const result = await write(output);
    await output.sync();
    await rename(partial, chooseName(result));
    await flushName(file);
    return result;
  } catch (error) {
    throw writeFailure(file, error);
  } finally {
    await output.close().finally(() => rm(partial, { force: true }));
  }
}

/**
 * Like `writeOutput`. Zeros become holes, because most of a root filesystem is free space.
 * @param checkSize throws to refuse the content
 */
export async function writeFileWhole(
  body: Readable,
  file: string,
  checkSize?: (bytes: number) => void,
): Promise<void> {
  // A body may fail while the file is being created. Reading the body then throws that error.
  body.on("error", () => undefined);
  try {
    await writeOutput(file, async (output) => {
      const size = await writeSparse(output, body);
      checkSize?.(size);
    });
  } catch (error) {
    body.destroy();
    throw error;
  }
}
