/** Decides which chunks of an image are fetched before a guest asks for them. */
import { CHUNK_HASH_BYTES, CHUNK_SIZE_BYTES, type ChunkManifest } from "../base/chunk-manifest.ts";

/** A program that starts reads runs of up to a megabyte, and nothing after them. */
const MIN_RUN_CHUNKS = 32;
const MAX_AHEAD_CHUNKS = 128;
/** Requests of one reader may overtake each other. */
const RUN_GAP_CHUNKS = 4;

const IN_DEMAND = { guests: 4, missedShare: 0.25 } as const;
/** A larger image would evict its own chunks, and those of all others. */
const MAX_CACHE_SHARE = 0.5;

/** The indexes of the chunks that are no holes. */
export function listDataChunks(manifest: ChunkManifest): number[] {
  const indexes: number[] = [];
  const { buffer, byteOffset, length } = manifest.hashes;
  // Reads words, because most of an ordinary image's manifest is zeros.
  const words = new DataView(buffer, byteOffset, length);
  for (let at = 0; at < length; at += 4) {
    if (words.getInt32(at, true) === 0) continue;
    const index = Math.floor(at / CHUNK_HASH_BYTES);
    indexes.push(index);
    at = (index + 1) * CHUNK_HASH_BYTES - 4;
  }
  return indexes;
}

/** The latest run of consecutive missing chunks: where it has got to, and its length. */
export interface MissRun {
  next: number;
  length: number;
}

/**
 * Lists the chunks to fetch beyond the missed ones, once a guest reads a long file from start to
 * end. Updates `run`.
 */
export function planReadAhead(run: MissRun, missed: readonly number[]): number[] {
  if (missed.length === 0) return [];
  const first = missed.reduce((a, b) => Math.min(a, b));
  const end = missed.reduce((a, b) => Math.max(a, b)) + 1;
  const isWithin = first >= run.next - run.length && first <= run.next + RUN_GAP_CHUNKS;
  const isDense = end - first <= missed.length + RUN_GAP_CHUNKS;
  if (!isWithin || !isDense) {
    Object.assign(run, { next: end, length: isDense ? missed.length : 0 });
    return [];
  }
  // These chunks are on their way already.
  if (end <= run.next) return [];
  const length = run.length + end - run.next;
  const ahead = length < MIN_RUN_CHUNKS ? 0 : Math.min(MAX_AHEAD_CHUNKS, length >> 1);
  Object.assign(run, { next: end + ahead, length: length + ahead });
  return Array.from({ length: ahead }, (_, n) => end + n);
}

/** Whether the rest of an image is worth fetching: it has several guests, or much of it is read. */
export const isInDemand = (
  use: { readonly guests: number; readonly missedChunks: number },
  dataChunks: number,
  limitBytes: number,
): boolean =>
  dataChunks * CHUNK_SIZE_BYTES <= limitBytes * MAX_CACHE_SHARE &&
  (use.guests >= IN_DEMAND.guests || use.missedChunks >= dataChunks * IN_DEMAND.missedShare);
