/** Replaces an artifact's damaged file with an intact copy. */
import { open, rename, rm, stat } from "node:fs/promises";
import { chunkLength, type ChunkManifest, type ReadManifest } from "../domain/index.ts";
import { readChunksAt } from "./partial.ts";
import { findCorruptChunks } from "./scrub.ts";

/**
 * Moves or deletes `whole`. Snapshots and sandboxes have hard links to the files of their memory
 * and disk, which a rename would leave damaged. Such a file is therefore corrected in place.
 */
export async function repairFile(
  path: string,
  whole: string,
  manifest: ChunkManifest,
  readManifest: ReadManifest,
): Promise<void> {
  const found = await stat(path).catch(() => undefined);
  if (found?.size !== manifest.sizeBytes || found.nlink === 1) return rename(whole, path);
  const corrupt = await findCorruptChunks(path, manifest, readManifest);
  const from = await open(whole, "r");
  try {
    const to = await open(path, "r+");
    try {
      for (const index of corrupt) {
        const chunks = await readChunksAt(from, manifest, [index]);
        const { bytesWritten } = await to.writev(chunks, index * manifest.chunkSizeBytes);
        if (bytesWritten < chunkLength(manifest, index)) {
          throw new Error(`chunk ${index} of ${path} was written only in part`);
        }
      }
      await to.sync();
    } finally {
      await to.close();
    }
  } finally {
    await from.close();
  }
  await rm(whole);
}
