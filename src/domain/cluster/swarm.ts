/**
 * The decisions of the swarm, without I/O: which chunks a node requests from which peer, which ones
 * a complete holder gives out first, and how many are requested at once.
 */
import { backoffMs } from "../base/backoff.ts";
import { chunkCount, type ChunkManifest } from "../base/chunk-manifest.ts";
import { listDataChunks } from "./chunk-demand.ts";

/**
 * One bit per chunk, starting with the lowest bit of the first byte. Keeps a count of the set bits.
 */
export class Bitfield {
  readonly length: number;
  readonly bytes: Uint8Array;
  #count = 0;

  /** @throws RangeError unless `bytes` has exactly the length that `length` bits need */
  constructor(length: number, bytes?: Uint8Array) {
    const size = Math.ceil(length / 8);
    if (bytes !== undefined && bytes.length !== size) {
      throw new RangeError(`a bitfield of ${length} bits has ${size} bytes, not ${bytes.length}`);
    }
    this.length = length;
    this.bytes = bytes === undefined ? new Uint8Array(size) : Uint8Array.from(bytes);
    const spare = size * 8 - length;
    if (spare > 0) this.bytes[size - 1] = (this.bytes[size - 1] ?? 0) & (0xff >> spare);
    for (let byte of this.bytes) for (; byte !== 0; byte &= byte - 1) this.#count++;
  }

  /** Number of set bits. */
  get count(): number {
    return this.#count;
  }

  get isFull(): boolean {
    return this.#count === this.length;
  }

  has(index: number): boolean {
    return (((this.bytes[index >> 3] ?? 0) >> (index & 7)) & 1) === 1;
  }

  /** Returns true when the bit was not set before. Ignores indexes outside of the range. */
  set(index: number): boolean {
    if (index < 0 || index >= this.length || this.has(index)) return false;
    this.bytes[index >> 3] = (this.bytes[index >> 3] ?? 0) | (1 << (index & 7));
    this.#count++;
    return true;
  }

  clear(index: number): boolean {
    if (!this.has(index)) return false;
    this.bytes[index >> 3] = (this.bytes[index >> 3] ?? 0) & ~(1 << (index & 7));
    this.#count--;
    return true;
  }
}

/** Marks the chunks that are never transferred. */
export function findHoles(manifest: ChunkManifest): Bitfield {
  const count = chunkCount(manifest);
  const holes = new Bitfield(count, new Uint8Array(Math.ceil(count / 8)).fill(0xff));
  // Most chunks of an image are holes, and the list skips them quickly.
  for (const index of listDataChunks(manifest)) holes.clear(index);
  return holes;
}

/** Length of a chunk in bytes. The last one may be shorter. */
export const chunkLength = (
  manifest: { sizeBytes: number; chunkSizeBytes: number },
  index: number,
): number =>
  Math.min(manifest.chunkSizeBytes, manifest.sizeBytes - index * manifest.chunkSizeBytes);

/** Random numbers in [0, 1) that are equal for equal seeds (mulberry32). Not for secrets. */
export function seededRandom(seed: number): () => number {
  let state = seed >>> 0;
  return () => {
    state = (state + 0x6d2b79f5) >>> 0;
    let mixed = Math.imul(state ^ (state >>> 15), state | 1);
    mixed ^= mixed + Math.imul(mixed ^ (mixed >>> 7), mixed | 61);
    return ((mixed ^ (mixed >>> 14)) >>> 0) / 4_294_967_296;
  };
}

/** The missing chunks, stored for fast removal and repeated iteration. */
export class LackingChunks {
  readonly #indexes: Uint32Array;
  /** Maps each chunk to its position in `#indexes`. */
  readonly #positions: Uint32Array;
  #size = 0;

  /** @param have chunks that are already present */
  constructor(have: Bitfield) {
    this.#indexes = new Uint32Array(have.length - have.count);
    this.#positions = new Uint32Array(have.length);
    for (let index = 0; index < have.length; index++) {
      if (have.has(index)) continue;
      this.#positions[index] = this.#size;
      this.#indexes[this.#size++] = index;
    }
  }

  get size(): number {
    return this.#size;
  }

  /** Gives the chunk at a position below `size`, in no particular order. */
  at(position: number): number {
    return this.#indexes[position] ?? 0;
  }

  /** All missing chunks, lowest first. */
  indexes(): number[] {
    return [...this.#indexes.subarray(0, this.#size)].sort((a, b) => a - b);
  }

  delete(index: number): void {
    const position = this.#positions[index] ?? 0;
    if (position >= this.#size || this.#indexes[position] !== index) return;
    const last = this.#indexes[--this.#size] ?? 0;
    this.#indexes[position] = last;
    this.#positions[last] = position;
  }
}

/** Candidates examined per choice: bounds the cost for very large artifacts. */
const SCAN_CHUNKS = 8_192;

/**
 * Picks up to `limit` missing chunks that pass `isWanted`, those held by the fewest peers first.
 * Equally rare chunks come in random order, so that nodes that fetch at the same time request
 * different chunks. Runs for each neighbour at each response, so it only keeps the best candidates
 * instead of sorting them all.
 */
export function pickRarest(options: {
  readonly lacking: LackingChunks;
  readonly limit: number;
  readonly isWanted: (index: number) => boolean;
  readonly availability: (index: number) => number;
  readonly random: () => number;
}): number[] {
  const { lacking, limit, isWanted, availability, random } = options;
  if (lacking.size === 0 || limit <= 0) return [];
  const best: { index: number; rank: number }[] = [];
  const start = Math.floor(random() * lacking.size);
  const steps = Math.min(lacking.size, SCAN_CHUNKS);
  for (let step = 0; step < steps; step++) {
    const index = lacking.at((start + step) % lacking.size);
    if (!isWanted(index)) continue;
    const rank = availability(index) + random();
    const worst = best[best.length - 1];
    if (best.length === limit && worst !== undefined && rank >= worst.rank) continue;
    if (best.length === limit) best.pop();
    let at = best.length;
    while (at > 0 && (best[at - 1]?.rank ?? 0) > rank) at--;
    best.splice(at, 0, { index, rank });
  }
  return best.map(({ index }) => index);
}

/**
 * The chunks that a complete holder has not sent to any node yet, in random order. It sends each of
 * them once and leaves further copies to the receivers. So it sends little more than one copy of
 * the artifact, however many receivers there are.
 */
export class FreshPool {
  readonly #left: number[];

  constructor(holes: Bitfield, random: () => number) {
    const left: number[] = [];
    for (let i = 0; i < holes.length; i++) if (!holes.has(i)) left.push(i);
    for (let i = left.length - 1; i > 0; i--) {
      const other = Math.floor(random() * (i + 1));
      const here = left[i] as number;
      left[i] = left[other] as number;
      left[other] = here;
    }
    this.#left = left;
  }

  get size(): number {
    return this.#left.length;
  }

  /** Removes and returns up to `limit` chunks that are not in `exclude`. */
  take(limit: number, exclude: Bitfield): number[] {
    const taken: number[] = [];
    for (let at = this.#left.length - 1; at >= 0 && taken.length < limit; at--) {
      const index = this.#left[at] as number;
      if (exclude.has(index)) continue;
      taken.push(index);
      const last = this.#left.pop() as number;
      if (at < this.#left.length) this.#left[at] = last;
    }
    return taken;
  }
}

/** Seconds of data requested ahead per peer: enough to hide a round trip and a queue. */
const OUTSTANDING_SECONDS = 0.5;
const WINDOW_CHUNKS = { first: 4, min: 2, max: 256 } as const;
/** Keeps a response near 1 MiB, so that it does not block a shared connection for long. */
export const REQUEST_CHUNKS_MAX = 16;

/** How many chunks may be outstanding at a peer that delivers at `rateBps` (undefined: unknown). */
export function windowChunks(rateBps: number | undefined, chunkSizeBytes: number): number {
  if (rateBps === undefined) return WINDOW_CHUNKS.first;
  const wanted = Math.ceil((rateBps * OUTSTANDING_SECONDS) / chunkSizeBytes);
  return Math.min(WINDOW_CHUNKS.max, Math.max(WINDOW_CHUNKS.min, wanted));
}

/** Splits a window into about four requests, so that the connection never idles. */
export const requestChunks = (window: number): number =>
  Math.min(REQUEST_CHUNKS_MAX, Math.max(1, Math.ceil(window / 4)));

const BACKOFF = { firstMs: 500, maxMs: 30_000 };

/** Pause after the `failures`-th consecutive failure; half of it is random. */
export const chunkRetryPauseMs = (failures: number, random: () => number): number =>
  backoffMs(BACKOFF, failures) * (0.5 + random() / 2);
