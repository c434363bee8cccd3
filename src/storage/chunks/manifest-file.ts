/** Writes a chunk manifest to a file. */
import { open, rm } from "node:fs/promises";
import { dirname } from "node:path";
import { viewEncodedManifest, type ChunkManifest } from "../../domain/index.ts";
import { commitFile, makeFolders, writeExactly } from "../../system/durable.ts";

const BLOCK_BYTES = 4_096;
const ZERO_BLOCK = Buffer.alloc(BLOCK_BYTES);

/**
 * Replaces the file durably. It is sparse, because the free space of an ordinary image makes up
 * 5 MiB of zeros in its manifest, which is more than many images add to their base.
 */
export async function writeManifestFile(
  path: string,
  manifest: ChunkManifest,
  scratch = `${path}.new`,
): Promise<void> {
  const bytes = viewEncodedManifest(manifest);
  await makeFolders(dirname(path), 0o700);
  try {
    const file = await open(scratch, "w", 0o600);
    try {
      await file.truncate(bytes.length);
      for (let start = 0, end = 0; start < bytes.length; start = end += BLOCK_BYTES) {
        const isData = () => !ZERO_BLOCK.equals(bytes.subarray(end, end + BLOCK_BYTES));
        while (end < bytes.length && isData()) end += BLOCK_BYTES;
        if (end > start) await writeExactly(file, bytes.subarray(start, end), start);
      }
    } finally {
      await file.close();
    }
    await commitFile(scratch, path);
  } catch (error) {
    await rm(scratch, { force: true });
    throw error;
  }
}
