/**
 * Atomic and durable file writes. The daemon imports this file directly, because the folder's index
 * loads LevelDB and zod; it must import nothing but `node:` modules.
 *
 * What a request has changed is flushed before the request is acknowledged: a file's bytes, and the
 * folder of each name that was created, renamed or removed. No other flush stands in for that, not
 * even the catalog's, because each folder of the data folder may be a disk of its own. So use
 * `replaceFile`, `commitFile` and `removeDurably`. Plain `rename` and `rm` are for scratch files,
 * caches, and files that the next daemon removes by itself. A new folder needs no flush, because
 * ext4, XFS and btrfs flush it with the first file in it.
 */
import { chmod, mkdir, open, rename, rm, stat, writeFile, type FileHandle } from "node:fs/promises";
import { dirname } from "node:path";

/** Flushes the directory entries of a folder, or the bytes of a file. */
export async function syncFolder(path: string): Promise<void> {
  const folder = await open(path, "r");
  try {
    await folder.sync();
  } finally {
    await folder.close();
  }
}

/** Flushes a file's bytes, and sets its mode. The file may be read-only, as a memory layer is. */
export async function syncFile(path: string, mode: number): Promise<void> {
  const file = await open(path, "r");
  try {
    await file.chmod(mode);
    await file.sync();
  } finally {
    await file.close();
  }
}

export async function writeFileSynced(
  path: string,
  bytes: Uint8Array | string,
  mode: number,
): Promise<void> {
  const file = await open(path, "w", mode);
  try {
    await file.writeFile(bytes);
    await file.sync();
  } finally {
    await file.close();
  }
}

export interface ReplaceOptions {
  readonly mode: number;
  /**
   * What a power failure may leave of the file.
   * - `none`: anything, also an empty file. Only a crash of the process is safe.
   * - `file`: the complete old content or the complete new content.
   * - `file-and-folder`: the new content, once the call has resolved.
   */
  readonly flush: "none" | "file" | "file-and-folder";
  /** Where the content is written first, on the same file system. Default: `PATH.new`. */
  readonly scratch?: string;
}

/**
 * Replaces a file atomically: readers see the complete old content or the complete new content.
 * Calls with the same scratch file must not overlap.
 */
export async function replaceFile(
  path: string,
  bytes: Uint8Array | string,
  { mode, flush, scratch = `${path}.new` }: ReplaceOptions,
): Promise<void> {
  if (flush === "none") await writeFile(scratch, bytes, { mode });
  else await writeFileSynced(scratch, bytes, mode);
  // The daemon's umask would take the group's rights away.
  if (mode & 0o070) await chmod(scratch, mode);
  await rename(scratch, path);
  if (flush === "file-and-folder") await syncFolder(dirname(path));
}

/** Flushes a complete file, and gives it its name in one durable step. */
export async function commitFile(scratch: string, path: string): Promise<void> {
  const file = await open(scratch, "r");
  await file.sync().finally(() => file.close());
  await rename(scratch, path);
  await syncFolder(dirname(path));
}

/**
 * Removes a file, or a folder with its contents, so that no power cut brings it back. Also flushes
 * if the path is gone already, because an interrupted attempt may have removed it.
 */
export async function removeDurably(path: string): Promise<void> {
  await rm(path, { recursive: true, force: true });
  await syncFolder(dirname(path)).catch((error: unknown) => {
    if ((error as NodeJS.ErrnoException).code !== "ENOENT") throw error;
  });
}

/** Removes a folder at a file's path: no file can be renamed over it. */
export async function dropFolder(path: string): Promise<void> {
  const found = await stat(path).catch(() => undefined);
  if (found?.isDirectory() === true) await rm(path, { recursive: true });
}

/** Creates a folder and its parents, unless they exist. */
export async function makeFolders(path: string, mode = 0o777): Promise<void> {
  await mkdir(path, { recursive: true, mode });
}

/** A write to a nearly full disk may store only a part, and report no error. */
export async function writeExactly(file: FileHandle, bytes: Uint8Array, position: number) {
  for (let done = 0; done < bytes.length;) {
    done += (await file.write(bytes, done, bytes.length - done, position + done)).bytesWritten;
  }
}
