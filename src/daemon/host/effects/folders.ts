import { readFile, readdir, rm } from "node:fs/promises";
import type { Folders } from "../../../domain/index.ts";
import { replaceFile } from "../../../storage/durable.ts";
import { linkOrCopy } from "./file-copy.ts";

/** The host's file system. */
export const realFolders: Folders = {
  names: (dir) => readdir(dir).catch(() => []),
  remove: (path) => rm(path, { recursive: true, force: true }),
  link: linkOrCopy,
  read: (path) =>
    readFile(path, "utf8").catch((error: unknown) => {
      if (error instanceof Error && "code" in error && error.code === "ENOENT") return undefined;
      throw error;
    }),
  write: (path, text) => replaceFile(path, text, { mode: 0o640, flush: "file-and-folder" }),
};
