/** Paths in guests and images. The result never depends on a file system or the working folder. */
import { resolve } from "node:path/posix";

/** Completes a path, which may be relative to a folder. The result has no trailing slash. */
export const absolutePath = (folder: string, path: string): string => resolve("/", folder, path);

/** Lists the names on the way from the root. `..` stops at the root. */
export const splitPath = (path: string): string[] =>
  resolve("/", path)
    .split("/")
    .filter((name) => name !== "");
