/** Reads files that people write: in any marked encoding, with errors that say what to do. */
import { readFile } from "node:fs/promises";
import { AppError, decodeText, type ErrorCode } from "../domain/core.ts";

const REASONS: Readonly<Record<string, string>> = {
  ENOENT: "does not exist",
  ENOTDIR: "does not exist: a part of its path is not a folder",
  EISDIR: "is a folder, not a file",
  EACCES: "may not be read by this user",
  EPERM: "may not be read by this user",
};

/**
 * @param name names the file in the error, before its path, such as `the token file`
 * @throws AppError with `code`
 */
export async function readBytes(
  path: string,
  name: string,
  code: ErrorCode = "invalid_request",
): Promise<Buffer> {
  try {
    return await readFile(path);
  } catch (cause) {
    const errno = cause instanceof Error && "code" in cause ? String(cause.code) : "";
    throw new AppError(code, `${name} ${path} ${REASONS[errno] ?? "cannot be read"}`, { cause });
  }
}

/** Reads a file as text. @throws AppError with `code`, also for an encoding that is not marked */
export const readTextFile = async (
  path: string,
  name: string,
  code: ErrorCode = "invalid_request",
): Promise<string> => decodeText(await readBytes(path, name, code), `${name} ${path}`, code);
