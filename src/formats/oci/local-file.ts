/** Reads local files whose paths come from requests, and writes scratch files. */
import { constants } from "node:fs";
import { open } from "node:fs/promises";
import type { FileHandle } from "node:fs/promises";
import { AppError } from "../../domain/index.ts";
import { documentTooLarge } from "./refusals.ts";
import { SOURCE_LIMITS } from "./limits.ts";

const WHY: Readonly<Record<string, string>> = {
  ENOENT: "does not exist on this node",
  ENOTDIR: "does not exist on this node",
  EACCES: "may not be read by the daemon's user",
};

/**
 * Opens a regular file. Others are refused, because a fifo or device could block the daemon.
 * @param what describes the file in messages, such as "the image archive"
 * @throws AppError image_not_found
 */
export async function openRegular(path: string, what: string): Promise<FileHandle> {
  let handle: FileHandle;
  try {
    handle = await open(path, constants.O_RDONLY | constants.O_NONBLOCK);
  } catch (cause) {
    const code = (cause as NodeJS.ErrnoException).code ?? "";
    const why = WHY[code] ?? `cannot be opened (${code})`;
    throw new AppError("image_not_found", `${what} ${why}`, { cause });
  }
  if ((await handle.stat()).isFile()) return handle;
  await handle.close();
  throw new AppError("image_not_found", `${what} is not a regular file`);
}

/**
 * Reads a range of an open file. Ends early if the file does; the reader's size check detects that.
 */
export async function* readRange(
  handle: FileHandle,
  range: { offset: number; sizeBytes: number },
  signal?: AbortSignal,
): AsyncGenerator<Uint8Array, void> {
  const end = range.offset + range.sizeBytes;
  for (let at = range.offset; at < end;) {
    signal?.throwIfAborted();
    const buffer = Buffer.allocUnsafe(Math.min(SOURCE_LIMITS.readBytes, end - at));
    const { bytesRead } = await handle.read(buffer, 0, buffer.length, at);
    if (bytesRead === 0) return;
    at += bytesRead;
    yield buffer.subarray(0, bytesRead);
  }
}

/** @throws AppError image_refused reason `document_too_large` */
export async function readSmallRange(
  handle: FileHandle,
  range: { offset: number; sizeBytes: number },
  what: string,
): Promise<Uint8Array> {
  if (range.sizeBytes > SOURCE_LIMITS.documentBytes) throw documentTooLarge(what);
  return Buffer.concat(await Array.fromAsync(readRange(handle, range)));
}

/** @throws AppError disk_space_low if the disk is full */
export async function writeAll(handle: FileHandle, bytes: Uint8Array, at: number): Promise<void> {
  try {
    for (let done = 0; done < bytes.length;) {
      done += (await handle.write(bytes, done, bytes.length - done, at + done)).bytesWritten;
    }
  } catch (cause) {
    const code = cause instanceof Error && "code" in cause ? cause.code : undefined;
    if (code !== "ENOSPC" && code !== "EDQUOT") throw cause;
    throw new AppError("disk_space_low", "no space left for downloaded layers", { cause });
  }
}
