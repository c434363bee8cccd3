/** Converts between chunk manifests and `CompactManifest`, and reads the compact form. */
import { createHash } from "node:crypto";
import {
  CHUNK_HASH_BYTES,
  CHUNK_SIZE_BYTES,
  chunkCount,
  createEmptyManifest,
  encodeManifestHeader,
  type ChunkManifest,
  type CompactManifest,
} from "../../domain/core.ts";

export const HASHES_PER_PAGE = 128;
/** Nodes name pages by number when they send a manifest, so this size is part of the wire format. */
export const PAGE_BYTES = HASHES_PER_PAGE * CHUNK_HASH_BYTES;
const ZEROS = Buffer.alloc(PAGE_BYTES);

/** The hashes of a manifest in pages. A page that has only holes may be undefined. */
export type Pages = (Uint8Array | undefined)[];

/** The pages share the memory of `hashes`. The last page may be shorter. */
export function splitPages(hashes: Uint8Array): Pages {
  const pages: Pages = [];
  for (let at = 0; at < hashes.length; at += PAGE_BYTES) {
    const end = Math.min(hashes.length, at + PAGE_BYTES);
    const isEmpty = ZEROS.compare(hashes, at, end, 0, end - at) === 0;
    pages.push(isEmpty ? undefined : hashes.subarray(at, end));
  }
  return pages;
}

export function joinPages(sizeBytes: number, all: Readonly<Pages>): CompactManifest {
  const pages = new Int32Array(new SharedArrayBuffer(4 * all.length)).fill(-1);
  const count = all.filter((page) => page !== undefined).length;
  const hashes = new Uint8Array(new SharedArrayBuffer(count * PAGE_BYTES));
  let next = 0;
  for (const [number, page] of all.entries()) {
    if (page === undefined) continue;
    hashes.set(page, next * PAGE_BYTES);
    pages[number] = next++;
  }
  return { sizeBytes, pages, hashes };
}

/** The pages share the manifest's memory, and all have the full length. */
export const listPages = ({ pages, hashes }: CompactManifest): Pages =>
  Array.from(pages, (at) =>
    at < 0 ? undefined : hashes.subarray(at * PAGE_BYTES, (at + 1) * PAGE_BYTES),
  );

/** @param manifest has chunks of `CHUNK_SIZE_BYTES`, as those of all images do */
export const compactManifest = ({ sizeBytes, hashes }: ChunkManifest): CompactManifest =>
  joinPages(sizeBytes, splitPages(hashes));

export function expandManifest(compact: CompactManifest): ChunkManifest {
  const manifest = createEmptyManifest(compact.sizeBytes);
  const { hashes } = manifest;
  for (const [number, page] of listPages(compact).entries()) {
    const at = number * PAGE_BYTES;
    if (page !== undefined) hashes.set(page.subarray(0, hashes.length - at), at);
  }
  return manifest;
}

/** Returns the digest of the expanded manifest. */
export function computeCompactDigest(compact: CompactManifest): string {
  const shape = { sizeBytes: compact.sizeBytes, chunkSizeBytes: CHUNK_SIZE_BYTES };
  const sum = createHash("sha256").update(encodeManifestHeader(shape));
  let left = chunkCount(shape) * CHUNK_HASH_BYTES;
  for (const page of listPages(compact)) {
    sum.update((page ?? ZEROS).subarray(0, left));
    left -= PAGE_BYTES;
  }
  return `sha256:${sum.digest("hex")}`;
}

/** Undefined for a hole. */
export function findHash({ pages, hashes }: CompactManifest, index: number): Buffer | undefined {
  const page = pages[Math.floor(index / HASHES_PER_PAGE)] ?? -1;
  if (page < 0) return undefined;
  const at = page * PAGE_BYTES + (index % HASHES_PER_PAGE) * CHUNK_HASH_BYTES;
  const hash = Buffer.from(hashes.buffer, at, CHUNK_HASH_BYTES);
  return hash.compare(ZEROS, 0, CHUNK_HASH_BYTES) === 0 ? undefined : hash;
}
