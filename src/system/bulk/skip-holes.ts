/** A root file system has gigabytes of holes, and reading their zeros takes seconds each time. */
import { stat } from "node:fs/promises";
import { LRUCache } from "lru-cache";
import type { Extent, ReadManifest } from "../../domain/index.ts";

/** Reading so many zeros takes longer than starting the program that finds the holes. */
const SPARSE_BYTES = 16 * 1024 ** 2;
/** Files that can be read in parts at the same time without being listed again for each part. */
const MAX_LISTS = 8;

/** @param listExtents if this fails, the holes are read too */
export function skipHoles(
  readManifest: ReadManifest,
  listExtents: (path: string) => Promise<Extent[]>,
): ReadManifest {
  /** By a file's version. */
  const lists = new LRUCache<string, Promise<Extent[] | undefined>>({ max: MAX_LISTS });

  async function findExtents(path: string, isPart: boolean) {
    // The read reports a missing file.
    const file = await stat(path, { bigint: true }).catch(() => undefined);
    if (file === undefined || file.size - file.blocks * 512n <= SPARSE_BYTES) return undefined;
    const list = () => listExtents(path).catch(() => undefined);
    if (!isPart) return list();
    // A write into a hole changes the number of blocks, also within one tick of the file's time.
    const version = [file.dev, file.ino, file.size, file.blocks, file.ctimeNs].join();
    const extents = lists.get(version) ?? list();
    lists.set(version, extents);
    return extents;
  }

  return async (path, options = {}) => {
    const { start = 0, sizeBytes } = options;
    const all = await findExtents(path, sizeBytes !== undefined);
    const end = start + (sizeBytes ?? Infinity);
    const extents = all?.filter((extent) => extent.end > start && extent.start < end);
    return readManifest(path, { ...options, extents });
  };
}
