/** Applies a layer to a copy of its full memory, for receivers that cannot use the layer. */
import { open } from "node:fs/promises";
import { writeExactly } from "../../system/durable.ts";
import { copySparse } from "../../system/files/file-copy.ts";
import type { MemoryDigests } from "./memory-digests.ts";
import { BATCH_PAGES, inBatches, withMemoryFiles } from "./page-reader.ts";
import { toPageTable } from "./page-table.ts";
import { PAGE_BYTES, type SavedMemory } from "./saved-memory.ts";

/**
 * Flushes nothing; after a failure the caller removes `to`.
 * @throws Error when the memory is damaged, or the signal's reason
 */
export async function writeFullMemory(
  memory: SavedMemory,
  to: string,
  digests: MemoryDigests,
  signal?: AbortSignal,
): Promise<void> {
  // The full file will get a digest of its own, which would hide the damage.
  await digests.verify(memory);
  await copySparse(memory.fullPath, to, signal);
  const { layer } = memory;
  if (layer === undefined) return;
  const file = await open(to, "r+");
  try {
    const buffer = Buffer.allocUnsafe(BATCH_PAGES * PAGE_BYTES);
    await withMemoryFiles(memory, async (readFrom) => {
      const read = readFrom(toPageTable(layer.runs));
      for (const batch of inBatches(layer.runs)) {
        signal?.throwIfAborted();
        for (const { page, count } of batch) {
          const run = buffer.subarray(0, count * PAGE_BYTES);
          read(page, run);
          await writeExactly(file, run, page * PAGE_BYTES);
        }
      }
    });
  } finally {
    await file.close();
  }
}
