/** Reads parts of an image synchronously, whether it is a file or is kept in packs. */
import { closeSync, openSync, readSync } from "node:fs";
import { chunkHash, isHole } from "../../../domain/core.ts";
import type { ChunkManifest, RootfsLocation } from "../../../domain/index.ts";
import { ChunkReader } from "../../../formats/packs/chunk-reader.ts";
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

function openPacked(dir: string, manifest: ChunkManifest): OpenRootfs {
  const { sizeBytes, chunkSizeBytes } = manifest;
  const reader = new ChunkReader(dir);
  /** By index, the least recently used first. */
  const cached = new Map<number, Buffer>();

  function readChunk(index: number): Buffer {
    const chunk = cached.get(index) ?? reader.read(chunkHash(manifest, index));
    if (chunk === undefined) throw new Error(`chunk ${index} is missing or damaged`);
    cached.delete(index);
    cached.set(index, chunk);
    const [oldest = index] = cached.keys();
    if (cached.size > MAX_CACHED_CHUNKS) cached.delete(oldest);
    return chunk;
  }

  return {
    read(position, length) {
      const bytes = Buffer.allocUnsafe(Math.max(0, Math.min(length, sizeBytes - position)));
      for (let done = 0; done < bytes.length;) {
        const index = Math.floor((position + done) / chunkSizeBytes);
        const start = (position + done) % chunkSizeBytes;
        const count = Math.min(bytes.length - done, chunkSizeBytes - start);
        if (isHole(manifest, index)) bytes.fill(0, done, done + count);
        else readChunk(index).copy(bytes, done, start, start + count);
        done += count;
      }
      return bytes;
    },
    close: () => reader.close(),
  };
}
