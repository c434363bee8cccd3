/** Computes a file's chunk manifest, which the swarm needs to copy the file to other hosts. */
import { createCipheriv, hash } from "node:crypto";
import { closeSync, fstatSync, openSync, readSync } from "node:fs";
import { setImmediate as nextTurn } from "node:timers/promises";
import type {
  ChunkManifest,
  Extent,
  FileManifest,
  HashChunks,
  ReadManifest,
} from "../../domain/index.ts";
import {
  CHUNK_HASH_BYTES,
  CHUNK_SIZE_BYTES,
  chunkCount,
  encodeChunkManifest,
} from "../../domain/core.ts";

/** Read and hashed in one turn of the event loop. */
const BLOCK_BYTES = 32 * CHUNK_SIZE_BYTES;
const MAC_BYTES = 16;
const NONCE_BYTES = 12;
const ZEROS = Buffer.alloc(CHUNK_SIZE_BYTES);
/** Shared by all concurrent reads: each uses it only within one turn of the event loop. */
const BLOCK = Buffer.allocUnsafeSlow(BLOCK_BYTES);

/**
 * Reads synchronously: asynchronous reads would occupy libuv's small thread pool, which all other
 * file work of the process shares. The daemon therefore calls this in `bulk-thread.ts`.
 */
export const readManifest: ReadManifest = async (path, options = {}) => {
  const { start = 0, sizeBytes, chunkBytes = CHUNK_SIZE_BYTES, extents, macKey, signal } = options;
  signal?.throwIfAborted();
  const file = openSync(path, "r");
  try {
    const left = Math.max(0, fstatSync(file).size - start);
    const layout = {
      sizeBytes: Math.min(left, sizeBytes ?? left),
      chunkSizeBytes: chunkBytes,
    };
    const hashes = new Uint8Array(chunkCount(layout) * CHUNK_HASH_BYTES);
    const keyed = macKey && { key: macKey, macs: new Uint8Array(chunkCount(layout) * MAC_BYTES) };
    const hasData = walkExtents(extents);
    for (let at = 0; at < layout.sizeBytes; at += BLOCK_BYTES) {
      if (!hasData(start + at, start + at + BLOCK_BYTES)) continue;
      if (at > 0) await nextTurn();
      signal?.throwIfAborted();
      const wanted = Math.min(BLOCK_BYTES, layout.sizeBytes - at);
      const bytesRead = readSync(file, BLOCK, 0, wanted, start + at);
      if (bytesRead < wanted) throw new Error(`${path} was truncated while it was read`);
      fillHashes(BLOCK.subarray(0, wanted), hashes, at / chunkBytes, chunkBytes, keyed);
    }
    const manifest = { ...layout, hashes };
    return { ...withDigest(manifest), ...(keyed && { macs: keyed.macs }) };
  } finally {
    closeSync(file);
  }
};

/** Returns a function that reports whether a range has data. Call it with ascending ranges. */
function walkExtents(extents: readonly Extent[] = [{ start: 0, end: Infinity }]) {
  let index = 0;
  return (start: number, end: number): boolean => {
    while ((extents[index]?.end ?? Infinity) <= start) index++;
    return (extents[index]?.start ?? Infinity) < end;
  };
}

export const hashChunks: HashChunks = async ({ buffer, byteOffset, length }, chunkBytes) => {
  const hashes = new Uint8Array(Math.ceil(length / chunkBytes) * CHUNK_HASH_BYTES);
  fillHashes(Buffer.from(buffer, byteOffset, length), hashes, 0, chunkBytes);
  return hashes;
};

function computeMac(key: Uint8Array, chunk: Buffer, chunkHash: Buffer): Buffer {
  const cipher = createCipheriv("aes-128-gcm", key, chunkHash.subarray(0, NONCE_BYTES));
  cipher.setAAD(chunk).setAAD(chunkHash).final();
  return cipher.getAuthTag();
}

function fillHashes(
  bytes: Buffer,
  hashes: Uint8Array,
  first: number,
  chunkBytes: number,
  keyed?: { key: Uint8Array; macs: Uint8Array },
): void {
  for (let at = 0; at < bytes.length; at += chunkBytes) {
    const chunk = bytes.subarray(at, at + chunkBytes);
    if (chunk.equals(ZEROS.subarray(0, chunk.length))) continue;
    const index = first + at / chunkBytes;
    const chunkHash = hash("sha256", chunk, "buffer");
    hashes.set(chunkHash, index * CHUNK_HASH_BYTES);
    keyed?.macs.set(computeMac(keyed.key, chunk, chunkHash), index * MAC_BYTES);
  }
}

export const withDigest = (manifest: ChunkManifest): FileManifest => ({
  manifest,
  digest: `sha256:${hash("sha256", encodeChunkManifest(manifest))}`,
});
