/** Reuses the buffers of reads, because the page faults of a new one cost more than its read. */
import { MAX_RECORD_BYTES } from "../../formats/packs/pack-file.ts";

const MAX_FREE_BYTES = 8 * 1024 * 1024;
/** Enough to read ahead for about eight guests of one thread. */
const MAX_SPARE_BUFFERS = 16;

export class ReadBuffers {
  /** By length. */
  readonly #free = new Map<number, Buffer[]>();
  readonly #spare = new Set<Buffer>();
  #freeBytes = 0;

  /** Returns a buffer with room for that many records, which holds the bytes of earlier reads. */
  take(records: number): Buffer {
    const length = 2 ** Math.ceil(Math.log2(records)) * MAX_RECORD_BYTES;
    const buffer = this.#free.get(length)?.pop();
    if (buffer === undefined) return Buffer.allocUnsafeSlow(length);
    this.#freeBytes -= length;
    return buffer;
  }

  /** Like `take`, for a read that nobody waits for. Undefined while too many of these are in use. */
  takeSpare(records: number): Buffer | undefined {
    if (this.#spare.size >= MAX_SPARE_BUFFERS) return undefined;
    const buffer = this.take(records);
    this.#spare.add(buffer);
    return buffer;
  }

  giveBack(buffer: Buffer): void {
    this.#spare.delete(buffer);
    // Buffers of other lengths must not keep out those that are needed now.
    if (this.#freeBytes + buffer.length > MAX_FREE_BYTES) this.#dropOthers(buffer.length);
    if (this.#freeBytes + buffer.length > MAX_FREE_BYTES) return;
    const free = this.#free.get(buffer.length) ?? [];
    this.#free.set(buffer.length, free);
    free.push(buffer);
    this.#freeBytes += buffer.length;
  }

  #dropOthers(kept: number): void {
    for (const length of this.#free.keys()) if (length !== kept) this.#free.delete(length);
    this.#freeBytes = kept * (this.#free.get(kept)?.length ?? 0);
  }
}
