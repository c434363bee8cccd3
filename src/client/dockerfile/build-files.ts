/** Reads the files that describe a build, within their limits. */
import { AppError, BUILD_LIMITS, IgnorePatterns, errorText } from "../../domain/core.ts";
import { readTextFile } from "../../system/text-file.ts";

/** Reads a Dockerfile or a .dockerignore. @throws AppError invalid_request */
export const readBuildFile = (path: string, name: string): Promise<string> =>
  readTextFile(path, name, "invalid_request", BUILD_LIMITS.fileBytes);

/** @throws AppError invalid_request */
export async function readIgnoreFile(path: string) {
  const lines = (await readBuildFile(path, "the file")).split(/\r\n?|\n/);
  try {
    return { lines, patterns: new IgnorePatterns(lines) };
  } catch (error) {
    throw new AppError("invalid_request", `${path}: ${errorText(error)}`, { cause: error });
  }
}
