/** Checks files that commands write before the work begins, which may take minutes. */
import { constants, createWriteStream } from "node:fs";
import { access, stat, rename, rm } from "node:fs/promises";
import { dirname, resolve } from "node:path";
import type { Readable } from "node:stream";
import { pipeline } from "node:stream/promises";
import { AppError, isAppError } from "../../../domain/core.ts";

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

/**
 * Gives the file its name only when it is complete, so that a part never passes for the whole.
 * @param checkSize throws to refuse the content
 */
export async function writeFileWhole(
  body: Readable,
  file: string,
  checkSize?: (bytes: number) => void,
): Promise<void> {
  const partial = `${file}.part`;
  const output = createWriteStream(partial, { flags: "wx", flush: true });
  const closed = new Promise<void>((resolve) => output.once("close", resolve));
  let isCreated = false as boolean;
  output.once("open", () => (isCreated = true));
  try {
    await pipeline(body, output);
    checkSize?.(output.bytesWritten);
    await rename(partial, file);
  } catch (error) {
    // A body may fail while the file is still being created.
    await closed;
    if (isCreated) await rm(partial, { force: true });
    throw writeFailure(file, error);
  }
}
