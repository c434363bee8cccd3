/**
 * A chunk manifest without its long runs of holes, in memory that threads share. The free space of
 * an ordinary image makes up 5 MiB of its manifest, and its data a thirtieth of that.
 */
import { createHash } from "node:crypto";
import { open } from "node:fs/promises";
import {
  CHUNK_HASH_BYTES,
  CHUNK_SIZE_BYTES,
  MANIFEST_HEADER_BYTES,
  digestToHex,
  heldManifestPath,
  isNoFile,
  manifestPath,
  readManifestSize,
} from "../../../domain/core.ts";

const HASHES_PER_PAGE = 128;
const PAGE_BYTES = HASHES_PER_PAGE * CHUNK_HASH_BYTES;
/** Hashing this much delays the reads of other guests by less than a millisecond. */
const STEP_BYTES = 128 * PAGE_BYTES;
const ZEROS = Buffer.alloc(PAGE_BYTES);

export interface CompactManifest {
  readonly sizeBytes: number;
  /** For each page of hashes, its position in `hashes`, or -1 if it has only holes. */
  readonly pages: Int32Array;
  readonly hashes: Uint8Array;
}

/** Undefined for a hole. */
export function findHash({ pages, hashes }: CompactManifest, index: number): Buffer | undefined {
  const page = pages[Math.floor(index / HASHES_PER_PAGE)] ?? -1;
  if (page < 0) return undefined;
  const at = page * PAGE_BYTES + (index % HASHES_PER_PAGE) * CHUNK_HASH_BYTES;
  const hash = Buffer.from(hashes.buffer, at, CHUNK_HASH_BYTES);
  return hash.compare(ZEROS, 0, CHUNK_HASH_BYTES) === 0 ? undefined : hash;
}

async function readVerified(path: string, digest: string): Promise<CompactManifest> {
  const header = Buffer.alloc(MANIFEST_HEADER_BYTES);
  const step = Buffer.allocUnsafeSlow(STEP_BYTES);
  const sum = createHash("sha256");
  const positions: number[] = [];
  const kept: Buffer[] = [];
  const file = await open(path, "r");
  try {
    await file.read(header, 0, header.length);
    sum.update(header);
    for (let length = STEP_BYTES; length === STEP_BYTES;) {
      length = (await file.read(step, 0, STEP_BYTES)).bytesRead;
      sum.update(step.subarray(0, length));
      for (let at = 0; at < length; at += PAGE_BYTES) {
        const end = Math.min(length, at + PAGE_BYTES);
        const isEmpty = step.compare(ZEROS, 0, end - at, at, end) === 0;
        positions.push(isEmpty ? -1 : kept.push(Buffer.from(step.subarray(at, end))) - 1);
      }
    }
  } finally {
    await file.close();
  }
  if (sum.digest("hex") !== digestToHex(digest)) throw new Error("its manifest is damaged");
  const pages = new Int32Array(new SharedArrayBuffer(4 * positions.length));
  pages.set(positions);
  const hashes = new Uint8Array(new SharedArrayBuffer(kept.length * PAGE_BYTES));
  for (const [n, page] of kept.entries()) hashes.set(page, n * PAGE_BYTES);
  return { sizeBytes: readManifestSize(header), pages, hashes };
}

/** @throws Error when the manifest is missing or damaged */
export const readCompactManifest = (dir: string, digest: string): Promise<CompactManifest> =>
  readVerified(heldManifestPath(dir, digest), digest).catch((error: unknown) =>
    readVerified(manifestPath(dir, digest), digest).catch((second: unknown) => {
      throw isNoFile(second) ? error : second;
    }),
  );

/** The indexes of the chunks that a range touches. */
export function listChunks(offset: number, length: number): number[] {
  const indexes: number[] = [];
  const first = Math.floor(offset / CHUNK_SIZE_BYTES);
  for (let index = first; index * CHUNK_SIZE_BYTES < offset + length; index++) indexes.push(index);
  return indexes;
}
