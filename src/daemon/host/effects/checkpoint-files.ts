/** The files of checkpoints on the host's file system. */
import { constants } from "node:fs";
import { link, lstat, open, readdir, rm, stat, type FileHandle } from "node:fs/promises";
import { dirname, join } from "node:path";
import {
  isNoFile,
  noneIfMissing,
  type CheckpointFiles,
  type Clock,
  type FileManifest,
  type ReadManifest,
} from "../../../domain/index.ts";
import { makeFolders, syncFolder, commitFile } from "../../../storage/durable.ts";
import { copySparse } from "./file-copy.ts";

/** Manifests that are remembered, by the sum of their sizes. */
const MAX_CACHED_BYTES = 64 * 1024 ** 2;
/** A write that began before the hashing may not have changed the file's time again. */
const SETTLED_MS = 2_000;
/** Hashing a file of this size takes less time than handing it to another thread. */
const SMALL_BYTES = 4 * 1024 ** 2;

async function withFile<T>(path: string, use: (file: FileHandle) => Promise<T>): Promise<T> {
  const file = await open(path, "r");
  return use(file).finally(() => file.close());
}

function cacheManifests({ clock, readLarge, readSmall }: Deps): CheckpointFiles["manifest"] {
  /** Least recently used first. */
  const cache = new Map<string, FileManifest>();
  let cachedBytes = 0;
  const remember = (key: string, found: FileManifest): void => {
    if (!cache.delete(key)) cachedBytes += found.manifest.hashes.length;
    cache.set(key, found);
    for (const [oldest, { manifest }] of cache) {
      if (cachedBytes <= MAX_CACHED_BYTES || oldest === key) return;
      cache.delete(oldest);
      cachedBytes -= manifest.hashes.length;
    }
  };
  return async (path, { chunkBytes, isConstant, signal }) => {
    const { dev, ino, size, mtimeMs, mtimeNs } = await stat(path, { bigint: true });
    if (size <= SMALL_BYTES) return readSmall(path, { chunkBytes, signal });
    const key = [dev, ino, size, mtimeNs, chunkBytes].join();
    const known = cache.get(key);
    const isSettled = isConstant || clock.now() - Number(mtimeMs) > SETTLED_MS;
    const found = known ?? (await readLarge(path, { chunkBytes, signal }));
    if (isSettled) remember(key, found);
    return found;
  };
}

async function linkOrCopySparse(from: string, to: string): Promise<boolean> {
  await makeFolders(dirname(to), 0o750);
  try {
    await link(from, to);
  } catch (error) {
    if (isNoFile(error)) return false;
    if ((error as NodeJS.ErrnoException).code === "EEXIST") return true;
    // The name must never mean a part of the file.
    await copySparse(from, `${to}.new`);
    await commitFile(`${to}.new`, to);
  }
  return true;
}

interface Deps {
  readonly clock: Pick<Clock, "now">;
  /** Reads in another thread. */
  readonly readLarge: ReadManifest;
  readonly readSmall: ReadManifest;
}

export const createCheckpointFiles = (deps: Deps): CheckpointFiles => ({
  manifest: cacheManifests(deps),
  read: (path, start, length) =>
    withFile(path, async (file) => {
      const { buffer, bytesRead } = await file.read(Buffer.allocUnsafe(length), 0, length, start);
      if (bytesRead < length) throw new Error(`${path} ends before byte ${start + length}`);
      return buffer;
    }),
  async open(path, sizeBytes) {
    await makeFolders(dirname(path), 0o750);
    const file = await open(path, constants.O_WRONLY | constants.O_CREAT, 0o640);
    await file.truncate(sizeBytes).catch(async (error: unknown) => {
      await file.close();
      throw error;
    });
    return {
      async write(start, bytes) {
        for (let at = 0; at < bytes.length;) {
          at += (await file.write(bytes, at, bytes.length - at, start + at)).bytesWritten;
        }
      },
      close: () => file.close(),
    };
  },
  async flush(path) {
    await withFile(path, (file) => file.sync());
    await syncFolder(dirname(path));
  },
  replace: commitFile,
  link: linkOrCopySparse,
  remove: (path) => rm(path, { recursive: true, force: true }),
  async removeUnlinked(dir, ageMs) {
    for (const name of await readdir(dir).catch(noneIfMissing)) {
      // The removal of another link sets the time of change.
      const { nlink, ctimeMs } = await lstat(join(dir, name));
      if (nlink === 1 && deps.clock.now() - ctimeMs > ageMs) await rm(join(dir, name));
    }
  },
});
