/**
 * Moves the cache of 0.3.0, which has one file for each chunk, into packs. That copies the whole
 * cache, so it is not in the list: it runs beside the daemon, which fetches what has not moved yet.
 */
import { hash } from "node:crypto";
import { readFile, readdir, rm } from "node:fs/promises";
import { join } from "node:path";
import { CHUNK_SIZE_BYTES, noneIfMissing, type ChunkCache } from "../../domain/index.ts";

const NAME = /^[0-9a-f]{64}$/;

/** May be interrupted and repeated. Damaged chunks are left out. */
export async function adoptSingleFiles(cache: ChunkCache, signal: AbortSignal): Promise<void> {
  const data = join(cache.dir, "data");
  const writer = cache.openWriter("");
  for (const folder of await readdir(data).catch(noneIfMissing)) {
    for (const name of await readdir(join(data, folder)).catch(() => [])) {
      signal.throwIfAborted();
      const path = join(data, folder, name);
      const bytes = NAME.test(name) ? await readFile(path).catch(() => undefined) : undefined;
      // First, so that a full disk has room for the copy.
      await rm(path, { force: true, recursive: true });
      if (bytes === undefined || bytes.length === 0 || bytes.length > CHUNK_SIZE_BYTES) continue;
      if (hash("sha256", bytes) !== name || (await cache.has(name))) continue;
      const release = await cache.reserve(1);
      try {
        writer.write(Buffer.from(name, "hex"), bytes);
        await writer.settle();
      } finally {
        release();
      }
    }
  }
  for (const folder of [data, join(cache.dir, "incoming")]) {
    await rm(folder, { recursive: true, force: true });
  }
}
