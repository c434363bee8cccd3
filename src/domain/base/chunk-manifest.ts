/**
 * The chunk manifest of an artifact lists the SHA-256 of each fixed-size chunk of the file, in
 * order. A chunk of zeros is a hole: it is never hashed or transferred, and its entry is 32 zero
 * bytes. The artifact's digest is the SHA-256 of the encoded manifest. So the digest can be
 * computed while the file is written in any order, and each chunk can be verified alone.
 *
 * Encoding (little-endian): 8 bytes magic `TCCHUNK1`, u32 chunk size, u32 zero, u64 file size, then
 * ceil(size / chunk size) hashes of 32 bytes.
 */
export const CHUNK_SIZE_BYTES = 65_536;
export const CHUNK_HASH_BYTES = 32;
export const MANIFEST_HEADER_BYTES = 24;
const MAGIC = "TCCHUNK1";

export interface ChunkManifest {
  readonly sizeBytes: number;
  readonly chunkSizeBytes: number;
  /** 32 bytes per chunk; all zero for a hole. */
  readonly hashes: Uint8Array;
}

/**
 * A manifest without its long runs of holes, in memory that threads share. The free space of an
 * ordinary image makes up 5 MiB of its manifest, and its data a thirtieth of that.
 */
export interface CompactManifest {
  readonly sizeBytes: number;
  /** For each page of hashes, its position in `hashes`, or -1 if it has only holes. */
  readonly pages: Int32Array;
  readonly hashes: Uint8Array;
}

export const chunkCount = (manifest: { sizeBytes: number; chunkSizeBytes: number }): number =>
  Math.ceil(manifest.sizeBytes / manifest.chunkSizeBytes);

export const chunkHash = (manifest: ChunkManifest, index: number): Uint8Array =>
  manifest.hashes.subarray(index * CHUNK_HASH_BYTES, (index + 1) * CHUNK_HASH_BYTES);

/** Allocates nothing, because most of the 160,000 chunks of an ordinary image are holes. */
export function isHole({ hashes }: ChunkManifest, index: number): boolean {
  const end = Math.min((index + 1) * CHUNK_HASH_BYTES, hashes.length);
  for (let at = index * CHUNK_HASH_BYTES; at < end; at++) if (hashes[at] !== 0) return false;
  return true;
}

/** @param hashBytes zeros to add after the header */
export function encodeManifestHeader(
  manifest: Omit<ChunkManifest, "hashes">,
  hashBytes = 0,
): Uint8Array {
  const bytes = new Uint8Array(MANIFEST_HEADER_BYTES + hashBytes);
  const view = new DataView(bytes.buffer);
  for (let i = 0; i < MAGIC.length; i++) bytes[i] = MAGIC.charCodeAt(i);
  view.setUint32(8, manifest.chunkSizeBytes, true);
  view.setBigUint64(16, BigInt(manifest.sizeBytes), true);
  return bytes;
}

export function encodeChunkManifest(manifest: ChunkManifest): Uint8Array {
  const bytes = encodeManifestHeader(manifest, manifest.hashes.length);
  bytes.set(manifest.hashes, MANIFEST_HEADER_BYTES);
  return bytes;
}

/** Creates the manifest of a file of zeros, for the caller to fill in. */
export function createEmptyManifest(sizeBytes: number): ChunkManifest {
  const shape = { sizeBytes, chunkSizeBytes: CHUNK_SIZE_BYTES };
  return decodeChunkManifest(encodeManifestHeader(shape, chunkCount(shape) * CHUNK_HASH_BYTES));
}

/**
 * Like `encodeChunkManifest`, but shares the memory of a manifest that was decoded or created
 * empty. Each copy of an ordinary image's 5 MiB brings a full garbage collection closer.
 */
export function viewEncodedManifest(manifest: ChunkManifest): Uint8Array {
  const { buffer, byteOffset, length } = manifest.hashes;
  const start = byteOffset - MANIFEST_HEADER_BYTES;
  if (start < 0) return encodeChunkManifest(manifest);
  const bytes = new Uint8Array(buffer, start, MANIFEST_HEADER_BYTES + length);
  const hasHeader = encodeManifestHeader(manifest).every((byte, at) => byte === bytes[at]);
  return hasHeader ? bytes : encodeChunkManifest(manifest);
}

/**
 * Reads the file's size from the beginning of an encoded manifest.
 * @throws RangeError when the bytes are not an encoded manifest
 */
export function readManifestSize(bytes: Uint8Array): number {
  const magic = String.fromCharCode(...bytes.subarray(0, MAGIC.length));
  if (bytes.length < MANIFEST_HEADER_BYTES || magic !== MAGIC) {
    throw new RangeError("not a chunk manifest");
  }
  return Number(new DataView(bytes.buffer, bytes.byteOffset).getBigUint64(16, true));
}

/**
 * The result shares the memory of `bytes`, which may be tens of MiB: do not change them afterwards.
 * @throws RangeError when the bytes are not an encoded manifest.
 */
export function decodeChunkManifest(bytes: Uint8Array): ChunkManifest {
  const sizeBytes = readManifestSize(bytes);
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  const chunkSizeBytes = view.getUint32(8, true);
  const { buffer, byteOffset, length } = bytes;
  const hashes = new Uint8Array(
    buffer,
    byteOffset + MANIFEST_HEADER_BYTES,
    length - MANIFEST_HEADER_BYTES,
  );
  const manifest = { sizeBytes, chunkSizeBytes, hashes };
  const expected = chunkSizeBytes > 0 ? chunkCount(manifest) * CHUNK_HASH_BYTES : -1;
  if (manifest.hashes.length !== expected) {
    throw new RangeError("chunk manifest has the wrong length");
  }
  return manifest;
}

/** The indexes of the chunks that a range touches. */
export function listChunks(offset: number, length: number): number[] {
  const indexes: number[] = [];
  const first = Math.floor(offset / CHUNK_SIZE_BYTES);
  for (let index = first; index * CHUNK_SIZE_BYTES < offset + length; index++) indexes.push(index);
  return indexes;
}
