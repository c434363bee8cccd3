import { writeFile } from "node:fs";
import { promisify } from "node:util";
import { readFile, readdir, rm } from "node:fs/promises";
import { KeyedLock, isNoFile, noneIfMissing } from "../../../domain/core.ts";
import type { Folders } from "../../../domain/index.ts";
import { removeDurably, replaceFile } from "../../../system/durable.ts";
import { linkOrCopy } from "../../../system/files/file-copy.ts";

/** Two writes of one file would share its scratch file. */
const writing = new KeyedLock();

const MODE = 0o600;
/** ext4, XFS and Btrfs flush a new file's name with the file. */
const writeInPlace = (path: string, text: string): Promise<void> =>
  promisify(writeFile)(path, text, { mode: MODE, flush: true });

/** The host's file system. */
export const realFolders: Folders = {
  names: (dir) => readdir(dir).catch(noneIfMissing),
  remove: (path, options) =>
    options?.mayReturn === true ? rm(path, { recursive: true, force: true }) : removeDurably(path),
  link: linkOrCopy,
  read: (path) =>
    readFile(path, "utf8").catch((error: unknown) => {
      if (isNoFile(error)) return undefined;
      throw error;
    }),
  write: (path, text, options) =>
    options?.isInPlace === true
      ? writeInPlace(path, text)
      : writing.run(path, () => replaceFile(path, text, { mode: MODE, flush: "file-and-folder" })),
};
