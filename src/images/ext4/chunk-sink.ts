/**
 * Cuts the image into chunks. Bytes are collected in slabs of 16 chunks. When a slab is complete,
 * each of its chunks is hashed once, chunks of zeros are skipped, and the rest is stored in long
 * runs. Bytes may go anywhere in an open slab. A stored chunk is read back when it changes again,
 * which only happens to chunks with released blocks, and to the last chunk of a layer.
 */
import assert from "node:assert";
import { hash } from "node:crypto";
import {
  AppError,
  CHUNK_HASH_BYTES,
  CHUNK_SIZE_BYTES,
  createEmptyManifest,
  type ChunkManifest,
} from "../../domain/core.ts";
import { toWriteFailure, type ChunkOutput } from "./chunk-output.ts";

const SLAB_CHUNKS = 16;
const SLAB_BYTES = SLAB_CHUNKS * CHUNK_SIZE_BYTES;
/** Number of slabs being written. Above half of it, `pressure` makes callers wait. */
const MAX_PENDING = 8;
const ZERO_CHUNK = Buffer.alloc(CHUNK_SIZE_BYTES);

interface Slab {
  readonly index: number;
  readonly bytes: Buffer;
  /** Bit mask of the chunks that were written to. */
  touched: number;
}

/** Chunks that are not zeros: their indexes in the image, and their hashes in the same order. */
export interface StoredChunks {
  readonly indexes: readonly number[];
  readonly hashes: Uint8Array;
}

export class ChunkSink {
  readonly #output: ChunkOutput;
  #slab: Slab | undefined;
  readonly #hashes = new Map<number, Uint8Array>();
  readonly #spare: Buffer[] = [];
  readonly #pending = new Set<Promise<void>>();
  #failure: Error | undefined;

  constructor(output: ChunkOutput) {
    this.#output = output;
  }

  /** Bytes of the chunks that are not zeros. */
  get storedBytes(): number {
    return this.#hashes.size * CHUNK_SIZE_BYTES;
  }

  /** Copies bytes to `position`. */
  put(position: number, bytes: Uint8Array): void {
    let at = 0;
    while (at < bytes.length) {
      const slab = this.#open(Math.floor((position + at) / SLAB_BYTES));
      const offset = (position + at) % SLAB_BYTES;
      const length = Math.min(bytes.length - at, SLAB_BYTES - offset);
      slab.bytes.set(length === bytes.length ? bytes : bytes.subarray(at, at + length), offset);
      const last = Math.floor((offset + length - 1) / CHUNK_SIZE_BYTES);
      for (let chunk = Math.floor(offset / CHUNK_SIZE_BYTES); chunk <= last; chunk++) {
        slab.touched |= 1 << chunk;
      }
      at += length;
    }
  }

  pressure(): Promise<void> | undefined {
    if (this.#failure !== undefined) throw this.#failure;
    if (this.#pending.size < MAX_PENDING) return undefined;
    return Promise.race(this.#pending).then(() => this.#check());
  }

  /**
   * Reads bytes that were written before. The open slab stays open, because later small files share
   * its last chunk.
   */
  async read(position: number, length: number): Promise<Buffer> {
    await Promise.all(this.#pending);
    this.#check();
    const bytes = Buffer.alloc(length);
    await this.#output.read(bytes, position, this.#hashes);
    const slab = this.#slab;
    if (slab !== undefined) {
      const base = slab.index * SLAB_BYTES;
      for (let chunk = 0; chunk < SLAB_CHUNKS; chunk++) {
        if ((slab.touched & (1 << chunk)) === 0) continue;
        const start = Math.max(base + chunk * CHUNK_SIZE_BYTES, position);
        const end = Math.min(base + (chunk + 1) * CHUNK_SIZE_BYTES, position + length);
        if (start < end) bytes.set(slab.bytes.subarray(start - base, end - base), start - position);
      }
    }
    return bytes;
  }

  /**
   * Clears ranges. Whole chunks become holes; partly cleared chunks are read back and hashed again.
   * The ranges are in bytes, sorted, and don't overlap.
   */
  async clear(ranges: readonly { start: number; end: number }[]): Promise<void> {
    await this.settle();
    let chunk = -1;
    let bytes = Buffer.alloc(0);
    const finish = async () => {
      if (chunk >= 0) await this.#rewrite(chunk, bytes);
    };
    let last = 0;
    for (const { start, end } of ranges) {
      assert(start >= last && end >= start, "ranges to clear are sorted and don't overlap");
      last = end;
      for (let at = start; at < end;) {
        const index = Math.floor(at / CHUNK_SIZE_BYTES);
        const until = Math.min(end, (index + 1) * CHUNK_SIZE_BYTES);
        if (index !== chunk) {
          await finish();
          chunk = index;
          bytes = Buffer.alloc(CHUNK_SIZE_BYTES);
          if (until - at < CHUNK_SIZE_BYTES && this.#hashes.has(index)) {
            await this.#output.read(bytes, index * CHUNK_SIZE_BYTES, this.#hashes);
          }
        }
        bytes.fill(0, at % CHUNK_SIZE_BYTES, until - index * CHUNK_SIZE_BYTES);
        at = until;
      }
    }
    await finish();
  }

  async #rewrite(chunk: number, bytes: Buffer): Promise<void> {
    if (!this.#hashes.has(chunk)) return;
    const sum = bytes.equals(ZERO_CHUNK) ? undefined : hash("sha256", bytes, "buffer");
    this.setHash(chunk, sum);
    await this.#output.write(chunk, bytes, [sum]).catch((error: unknown) => {
      throw toWriteFailure(error);
    });
  }

  /** Lists the stored chunks that have bytes from `start` to before `end`. Call `settle` first. */
  list(start: number, end: number): StoredChunks {
    const indexes: number[] = [];
    const hashes: Uint8Array[] = [];
    const first = Math.floor(start / CHUNK_SIZE_BYTES);
    for (let index = first; index * CHUNK_SIZE_BYTES < end; index++) {
      const sum = this.#hashes.get(index);
      if (sum === undefined) continue;
      indexes.push(index);
      hashes.push(sum);
    }
    return { indexes, hashes: Buffer.concat(hashes) };
  }

  /** Takes over chunks that the output has from an earlier build. */
  adopt({ indexes, hashes }: StoredChunks): void {
    indexes.forEach((index, at) => {
      this.#hashes.set(index, hashes.subarray(at * CHUNK_HASH_BYTES, (at + 1) * CHUNK_HASH_BYTES));
    });
  }

  /** Undefined for a hole. Call `settle` first. */
  findHash(index: number): Uint8Array | undefined {
    return this.#hashes.get(index);
  }

  /** Puts a chunk that the output has at `index`, or a hole. */
  setHash(index: number, sum: Uint8Array | undefined): void {
    if (sum === undefined) this.#hashes.delete(index);
    else this.#hashes.set(index, sum);
  }

  /** Lets `put` continue at `position`, whose chunk may be stored already. */
  async reopen(position: number): Promise<void> {
    const chunk = Math.floor(position / CHUNK_SIZE_BYTES);
    if (!this.#hashes.has(chunk)) return;
    const bytes = await this.read(chunk * CHUNK_SIZE_BYTES, CHUNK_SIZE_BYTES);
    this.#hashes.delete(chunk);
    this.put(chunk * CHUNK_SIZE_BYTES, bytes);
  }

  /** Completes the output and returns its manifest. */
  async finish(sizeBytes: number): Promise<ChunkManifest> {
    await this.settle();
    await this.#output.finish(sizeBytes);
    const manifest = createEmptyManifest(sizeBytes);
    for (const [chunk, sum] of this.#hashes) manifest.hashes.set(sum, chunk * CHUNK_HASH_BYTES);
    return manifest;
  }

  /** @param isComplete false after a failure, which removes what was written */
  async close(isComplete: boolean): Promise<void> {
    await Promise.allSettled(this.#pending);
    await this.#output.close(isComplete);
  }

  #open(index: number): Slab {
    if (this.#slab?.index === index) return this.#slab;
    if (this.#slab !== undefined) this.#flush(this.#slab);
    const spare = this.#spare.pop();
    this.#slab = { index, bytes: spare?.fill(0) ?? Buffer.alloc(SLAB_BYTES), touched: 0 };
    return this.#slab;
  }

  #flush(slab: Slab): void {
    const writes: Promise<void>[] = [];
    let sums: Buffer[] = [];
    for (let chunk = 0; chunk <= SLAB_CHUNKS; chunk++) {
      const start = chunk * CHUNK_SIZE_BYTES;
      const piece = slab.bytes.subarray(start, start + CHUNK_SIZE_BYTES);
      const full =
        chunk < SLAB_CHUNKS && (slab.touched & (1 << chunk)) !== 0 && !piece.equals(ZERO_CHUNK);
      if (full) {
        const index = slab.index * SLAB_CHUNKS + chunk;
        if (this.#hashes.has(index)) throw new AppError("internal", `chunk ${index} written twice`);
        const sum = hash("sha256", piece, "buffer");
        this.#hashes.set(index, sum);
        sums.push(sum);
      } else if (sums.length > 0) {
        const first = chunk - sums.length;
        const run = slab.bytes.subarray(first * CHUNK_SIZE_BYTES, start);
        writes.push(this.#output.write(slab.index * SLAB_CHUNKS + first, run, sums));
        sums = [];
      }
    }
    const done = Promise.all(writes).then(
      () => void this.#spare.push(slab.bytes),
      (error: unknown) => void (this.#failure ??= toWriteFailure(error)),
    );
    this.#pending.add(done);
    void done.finally(() => this.#pending.delete(done));
  }

  /** Stores the open slab, and waits for all writes. */
  async settle(): Promise<void> {
    if (this.#slab !== undefined) this.#flush(this.#slab);
    this.#slab = undefined;
    await Promise.all(this.#pending);
    this.#check();
  }

  #check(): void {
    if (this.#failure !== undefined) throw this.#failure;
  }
}
