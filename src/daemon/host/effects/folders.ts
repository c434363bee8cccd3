import { readFile, readdir, rm } from "node:fs/promises";
import { KeyedLock, isNoFile, noneIfMissing } from "../../../domain/core.ts";
import type { Folders } from "../../../domain/index.ts";
import { replaceFile } from "../../../storage/durable.ts";
import { linkOrCopy } from "./file-copy.ts";

/** Two writes of one file would share its scratch file. */
const writing = new KeyedLock();

/** The host's file system. */
export const realFolders: Folders = {
  names: (dir) => readdir(dir).catch(noneIfMissing),
  remove: (path) => rm(path, { recursive: true, force: true }),
  link: linkOrCopy,
  read: (path) =>
    readFile(path, "utf8").catch((error: unknown) => {
      if (isNoFile(error)) return undefined;
      throw error;
    }),
  write: (path, text) =>
    writing.run(path, () => replaceFile(path, text, { mode: 0o640, flush: "file-and-folder" })),
};
