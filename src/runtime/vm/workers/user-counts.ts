/**
 * Tells the main thread which keys a worker may be using, without a message. Each start reads disks,
 * and few operations ask for their readers. Several keys share a counter.
 */
import { crc32 } from "node:zlib";

const COUNTERS = 4_096;

export class UserCounts {
  readonly memory: SharedArrayBuffer;
  readonly #counts: Int32Array;

  /** @param memory that of the counts in the other thread */
  constructor(memory = new SharedArrayBuffer(COUNTERS * Int32Array.BYTES_PER_ELEMENT)) {
    this.memory = memory;
    this.#counts = new Int32Array(memory);
  }

  add(key: string, users: 1 | -1): void {
    Atomics.add(this.#counts, crc32(key) % COUNTERS, users);
  }

  mayBeUsed = (key: string): boolean => Atomics.load(this.#counts, crc32(key) % COUNTERS) > 0;
}
