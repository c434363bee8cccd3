/** Reads the free space where guests write: the folders of sandboxes and of volumes. */
import { stat, statfs } from "node:fs/promises";
import type { GuestFileSystem } from "./guard.ts";

async function readSpace(dir: string) {
  const { bsize, blocks, bfree, bavail } = await statfs(dir);
  // Counts like `df`: space reserved for root is neither used nor available.
  return { freeBytes: bavail * bsize, totalBytes: (blocks - bfree + bavail) * bsize };
}

/** The daemon restarts when a disk is mounted on one of the folders, so they are compared once. */
export function createFileSystemReader(dirs: Readonly<Record<"sandboxes" | "volumes", string>>) {
  let isShared: boolean | undefined;
  return async (): Promise<GuestFileSystem[]> => {
    isShared ??= (await stat(dirs.sandboxes)).dev === (await stat(dirs.volumes)).dev;
    const first = { hasDisks: true, hasVolumes: isShared, ...(await readSpace(dirs.sandboxes)) };
    if (isShared) return [first];
    return [first, { hasDisks: false, hasVolumes: true, ...(await readSpace(dirs.volumes)) }];
  };
}
