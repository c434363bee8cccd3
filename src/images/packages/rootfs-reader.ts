/** Reads parts of an image synchronously, whether it is a file or is kept in packs. */
import { closeSync, openSync, readSync } from "node:fs";
import { LRUCache } from "lru-cache";
import { CHUNK_SIZE_BYTES } from "../../domain/core.ts";
import type { CompactManifest, RootfsLocation } from "../../domain/index.ts";
import { ChunkReader } from "../../formats/packs/chunk-reader.ts";
import { findHash } from "../../formats/packs/compact-manifest.ts";
import type { ReadAt } from "../ext4/reader.ts";

/** A chunk has 256 inodes or 16 folders, and costs a hash each time that it is read. */
const MAX_CACHED_CHUNKS = 512;

interface OpenRootfs {
  readonly read: ReadAt;
  close(): void;
}

export const openRootfs = (location: RootfsLocation): OpenRootfs =>
  "path" in location ? openFile(location.path) : openPacked(location.dir, location.manifest);

function openFile(path: string): OpenRootfs {
  const descriptor = openSync(path, "r");
  return {
    read(position, length) {
      const bytes = Buffer.allocUnsafe(length);
      return bytes.subarray(0, readSync(descriptor, bytes, 0, length, position));
    },
    close: () => closeSync(descriptor),
  };
}

function openPacked(dir: string, manifest: CompactManifest): OpenRootfs {
  const { sizeBytes } = manifest;
  const reader = new ChunkReader(dir);
  const cached = new LRUCache<number, Buffer>({ max: MAX_CACHED_CHUNKS });

  function readChunk(index: number, hash: Buffer): Buffer {
    const chunk = cached.get(index) ?? reader.read(hash);
    if (chunk === undefined) throw new Error(`chunk ${index} is missing or damaged`);
    cached.set(index, chunk);
    return chunk;
  }

  return {
    read(position, length) {
      const bytes = Buffer.allocUnsafe(Math.max(0, Math.min(length, sizeBytes - position)));
      for (let done = 0; done < bytes.length;) {
        const index = Math.floor((position + done) / CHUNK_SIZE_BYTES);
        const start = (position + done) % CHUNK_SIZE_BYTES;
        const count = Math.min(bytes.length - done, CHUNK_SIZE_BYTES - start);
        const hash = findHash(manifest, index);
        if (hash === undefined) bytes.fill(0, done, done + count);
        else readChunk(index, hash).copy(bytes, done, start, start + count);
        done += count;
      }
      return bytes;
    },
    close: () => reader.close(),
  };
}
