/** Turns the memory layer of a snapshot into a full file, in place. */
import { rename, rm, stat } from "node:fs/promises";
import { join } from "node:path";
import { z } from "zod";
import { replaceFile } from "../../../system/durable.ts";
import { writeFullMemory } from "../../memory/full-memory.ts";
import type { MemoryDigests } from "../../memory/memory-digests.ts";
import { isMemoryPackName, MEMORY_FILES, readSavedMemory } from "../../memory/saved-memory.ts";
import { readRecord } from "../folders/data-paths.ts";
import { namesIn } from "../folders/sandbox-folders.ts";
import { flush, SNAPSHOT_RECORD } from "../folders/snapshot-folders.ts";

const recordSchema = z.looseObject({ sizes: z.record(z.string(), z.number()) });

const isLayerFile = (name: string): boolean =>
  name === MEMORY_FILES.linkedFull || name === MEMORY_FILES.index || isMemoryPackName(name);

/**
 * Replaces the full memory and layer of the snapshot in `dir` by one file. The snapshot is usable
 * at every step, and another call completes an interrupted one.
 * @throws Error when the layer is damaged or the disk is full, or the signal's reason
 */
export async function expandMemory(
  dir: string,
  digests: MemoryDigests,
  signal?: AbortSignal,
): Promise<void> {
  const memory = await readSavedMemory(dir);
  if (memory.layer !== undefined) {
    const path = join(dir, MEMORY_FILES.full);
    const scratch = `${path}.new`;
    try {
      await writeFullMemory(memory, scratch, digests, signal);
      await flush(scratch);
      await rename(scratch, path);
    } finally {
      await rm(scratch, { force: true });
    }
    await recordFullMemory(dir, (await stat(path)).size);
    // The index goes first, because it decides which files count.
    await rm(join(dir, MEMORY_FILES.index));
    await flush(dir);
  }
  for (const name of (await namesIn(dir)).filter(isLayerFile)) await rm(join(dir, name));
}

async function recordFullMemory(dir: string, bytes: number): Promise<void> {
  const path = join(dir, SNAPSHOT_RECORD);
  const { memory_base: _base, sizes, ...record } = await readRecord(path, recordSchema);
  const others = Object.entries(sizes).filter(([name]) => !isLayerFile(name));
  const full = { ...Object.fromEntries(others), [MEMORY_FILES.full]: bytes };
  const format = record["format"] === 2 ? 1 : record["format"];
  const text = `${JSON.stringify({ ...record, format, sizes: full })}\n`;
  await replaceFile(path, text, { mode: 0o600, flush: "file-and-folder" });
}
