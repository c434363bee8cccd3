/** Reads files that people write: in any marked encoding, with errors that say what to do. */
import { createReadStream } from "node:fs";
import {
  AppError,
  decodeText,
  type ErrorCode,
  INPUT_LIMITS,
  tooLargeText,
} from "../domain/core.ts";

const REASONS: Readonly<Record<string, string>> = {
  ENOENT: "does not exist",
  ENOTDIR: "does not exist: a part of its path is not a folder",
  EISDIR: "is a folder, not a file",
  EACCES: "may not be read by this user",
  EPERM: "may not be read by this user",
};

/**
 * Reads a source whole. Stops at the limit, because a device or a pipe may never end.
 * @returns undefined if the source has more bytes
 */
export async function readUpTo(
  source: AsyncIterable<Uint8Array>,
  maxBytes: number,
): Promise<Buffer | undefined> {
  const parts: Uint8Array[] = [];
  let size = 0;
  for await (const part of source) {
    size += part.length;
    if (size > maxBytes) return undefined;
    parts.push(part);
  }
  return Buffer.concat(parts);
}

/**
 * @param name names the file in the error, before its path, such as `the token file`
 * @throws AppError with `code`
 */
export async function readBytes(
  path: string,
  name: string,
  code: ErrorCode = "invalid_request",
  maxBytes = INPUT_LIMITS.fileBytes,
): Promise<Buffer> {
  const bytes = await readUpTo(createReadStream(path), maxBytes).catch((cause: unknown) => {
    const errno = cause instanceof Error && "code" in cause ? String(cause.code) : "";
    throw new AppError(code, `${name} ${path} ${REASONS[errno] ?? "cannot be read"}`, { cause });
  });
  if (bytes === undefined) throw new AppError(code, tooLargeText(`${name} ${path}`, maxBytes));
  return bytes;
}

/** Reads a file as text. @throws AppError with `code`, also for an encoding that is not marked */
export const readTextFile = async (
  path: string,
  name: string,
  code: ErrorCode = "invalid_request",
  maxBytes?: number,
): Promise<string> =>
  decodeText(await readBytes(path, name, code, maxBytes), `${name} ${path}`, code);

/** Reads a stream as text. @throws AppError invalid_request */
export async function readText(
  source: AsyncIterable<Uint8Array>,
  subject: string,
  maxBytes = INPUT_LIMITS.fileBytes,
): Promise<string> {
  const bytes = await readUpTo(source, maxBytes);
  if (bytes === undefined) throw new AppError("invalid_request", tooLargeText(subject, maxBytes));
  return decodeText(bytes, subject);
}
