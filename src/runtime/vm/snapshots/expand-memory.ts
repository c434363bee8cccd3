/** Turns the memory layers of snapshots and paused sandboxes into full files, in place. */
import { rename, rm, stat } from "node:fs/promises";
import { join } from "node:path";
import { z } from "zod";
import { replaceFile } from "../../../system/durable.ts";
import { keepOwner } from "../../../system/files/file-copy.ts";
import { writeFullMemory } from "../../memory/full-memory.ts";
import type { MemoryDigests } from "../../memory/memory-digests.ts";
import { isMemoryPackName, MEMORY_FILES, readSavedMemory } from "../../memory/saved-memory.ts";
import { readRecord } from "../folders/data-paths.ts";
import { foldersIn, namesIn } from "../folders/sandbox-folders.ts";
import { flush, isWorkFolder, SNAPSHOT_RECORD } from "../folders/snapshot-folders.ts";
import { PAUSED } from "../folders/vm-folder.ts";

const recordSchema = z.looseObject({ sizes: z.record(z.string(), z.number()) });

const isLayerFile = (name: string): boolean =>
  name === MEMORY_FILES.linkedFull || name === MEMORY_FILES.index || isMemoryPackName(name);

/**
 * Replaces the full memory and layer of the snapshot in `dir` by one file. The snapshot is usable
 * at every step, and another call completes an interrupted one.
 * @returns whether it had a layer
 * @throws Error when the layer is damaged or the disk is full, or the signal's reason
 */
export async function expandMemory(
  dir: string,
  digests: MemoryDigests,
  signal?: AbortSignal,
): Promise<boolean> {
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
    await keepOwner(dir, path);
    await recordFullMemory(dir, (await stat(path)).size);
    // The index goes first, because it decides which files count.
    await rm(join(dir, MEMORY_FILES.index));
    await flush(dir);
  }
  for (const name of (await namesIn(dir)).filter(isLayerFile)) await rm(join(dir, name));
  return memory.layer !== undefined;
}

async function recordFullMemory(dir: string, bytes: number): Promise<void> {
  const path = join(dir, SNAPSHOT_RECORD);
  const { memory_base: _base, sizes, ...record } = await readRecord(path, recordSchema);
  const others = Object.entries(sizes).filter(([name]) => !isLayerFile(name));
  const full = { ...Object.fromEntries(others), [MEMORY_FILES.full]: bytes };
  const format = record["format"] === 2 ? 1 : record["format"];
  const text = `${JSON.stringify({ ...record, format, sizes: full })}\n`;
  await replaceFile(path, text, { mode: 0o600, flush: "file-and-folder" });
  await keepOwner(dir, path);
}

/**
 * Expands the layers of all snapshots and paused sandboxes. No daemon may use the data folder.
 * @returns for each folder that had a layer its path, and the error if it still has the layer
 */
export async function* expandDataFolder(
  dataDir: string,
  digests: MemoryDigests,
  signal: AbortSignal,
): AsyncGenerator<{ readonly dir: string; readonly error?: unknown }> {
  for (const parent of ["templates", "snapshots", "sandboxes"]) {
    for (const name of await foldersIn(join(dataDir, parent))) {
      const dir = join(dataDir, parent, name);
      // Unfinished work, and the snapshots of forks, which an interrupted daemon has left.
      if (isWorkFolder(dir) || name.startsWith(".fork-")) {
        if ((await namesIn(dir)).some(isLayerFile)) await rm(dir, { recursive: true });
        continue;
      }
      const isSandbox = parent === "sandboxes";
      try {
        const hadLayer = await expandMemory(isSandbox ? join(dir, PAUSED) : dir, digests, signal);
        // 0.2.0 has linked the record of a layer there.
        if (isSandbox) await rm(join(dir, SNAPSHOT_RECORD), { force: true });
        if (hadLayer) yield { dir };
      } catch (error) {
        signal.throwIfAborted();
        yield { dir, error };
      }
    }
  }
}
