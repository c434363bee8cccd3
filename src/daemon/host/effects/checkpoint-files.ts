/** The files of checkpoints on the host's file system. */
import { chmod, open, rm, stat, type FileHandle } from "node:fs/promises";
import { dirname } from "node:path";
import {
  allEnded,
  isNoFile,
  noneIfMissing,
  type CheckpointFiles,
  type HashChunks,
} from "../../../domain/index.ts";
import { makeFolders, syncFolder, commitFile, writeExactly } from "../../../system/durable.ts";
import {
  createManifestCache,
  type ManifestCacheDeps,
} from "../../../system/bulk/manifest-cache.ts";
import { linkOrCopy } from "../../../system/files/file-copy.ts";

async function withFile<T>(path: string, use: (file: FileHandle) => Promise<T>): Promise<T> {
  const file = await open(path, "r");
  return use(file).finally(() => file.close());
}

async function openToWrite(path: string, mode: "create" | "repair"): Promise<FileHandle> {
  if (mode === "repair") return chmod(path, 0o600).then(() => open(path, "r+"));
  await makeFolders(dirname(path), 0o700);
  return open(path, "wx", 0o600);
}

export const createCheckpointFiles = (
  deps: ManifestCacheDeps & { readonly hashChunks: HashChunks },
): CheckpointFiles => ({
  ...createManifestCache(deps),
  hashChunks: deps.hashChunks,
  identify: (path) =>
    stat(path, { bigint: true }).then(
      ({ dev, ino }) => `${dev}:${ino}`,
      (error: unknown) => void noneIfMissing(error),
    ),
  read: (path, ranges) =>
    withFile(path, async (file) => {
      const buffer = Buffer.allocUnsafe(ranges.reduce((sum, { length }) => sum + length, 0));
      let end = 0;
      await allEnded(
        ranges.map(async ({ start, length }) => {
          const { bytesRead } = await file.read(buffer, (end += length) - length, length, start);
          if (bytesRead < length) throw new Error(`${path} ends before byte ${start + length}`);
        }),
      );
      return buffer;
    }),
  async open(path, sizeBytes, mode) {
    const file = await openToWrite(path, mode);
    await file.truncate(sizeBytes).catch(async (error: unknown) => {
      await file.close();
      throw error;
    });
    return {
      write: (start, bytes) => writeExactly(file, bytes, start),
      close: () => file.close(),
    };
  },
  async flush(path) {
    await withFile(path, (file) => file.sync());
    await syncFolder(dirname(path));
  },
  replace: commitFile,
  async link(from, to) {
    await makeFolders(dirname(to), 0o700);
    return linkOrCopy(from, to).then(
      () => true,
      (error: unknown) => {
        if (isNoFile(error)) return false;
        throw error;
      },
    );
  },
  remove: (path) => rm(path, { recursive: true, force: true }),
});
