/**
 * The set of the chunks that are in use, each with its only user or with `SHARED`. Millions of
 * chunks fit, because it keeps only 8 bytes of each hash. Two chunks that agree in these only make
 * an unused chunk count as used.
 */
import { hash } from "node:crypto";
import { CHUNK_HASH_BYTES } from "../../domain/core.ts";
import { toBuffer } from "./entries.ts";

export const UNUSED = 0;
export const SHARED = 1;
/** The lowest number of a user. */
export const FIRST_USER = 2;

/** Images with a common base have equal runs of hashes at equal positions. */
const RUN_BYTES = 128 * CHUNK_HASH_BYTES;
const NO_CHUNKS = Buffer.alloc(RUN_BYTES);
/** Two words of the hash, and the user. */
const SLOT_WORDS = 3;

export class ChunkMarks {
  #slots = new Int32Array(4_096 * SLOT_WORDS);
  #count = 0;
  /** The user of each run that was marked, by the run's hash. */
  readonly #runs = new Map<string, number>();

  /** @param hashes those of a manifest, or entries */
  mark(hashes: Uint8Array, user: number): void {
    const bytes = toBuffer(hashes);
    for (let start = 0; start < bytes.length; start += RUN_BYTES) {
      const run = bytes.subarray(start, start + RUN_BYTES);
      if (run.equals(NO_CHUNKS)) continue;
      const name = hash("sha256", run, "base64");
      const before = this.#runs.get(name);
      if (before === user || before === SHARED) continue;
      this.#runs.set(name, before === undefined ? user : SHARED);
      for (let at = 0; at < run.length; at += CHUNK_HASH_BYTES) {
        const isHole = run.compare(NO_CHUNKS, 0, CHUNK_HASH_BYTES, at, at + CHUNK_HASH_BYTES) === 0;
        if (!isHole) this.#set(run.readInt32LE(at), run.readInt32LE(at + 4), user);
      }
    }
  }

  /** Returns the user of the chunk whose hash or entry begins at `at`. */
  find(bytes: Buffer, at = 0): number {
    return this.#slots[this.#probe(bytes.readInt32LE(at), bytes.readInt32LE(at + 4)) + 2] ?? UNUSED;
  }

  #probe(low: number, high: number): number {
    const slots = this.#slots;
    let at = (((low ^ high) >>> 0) % (slots.length / SLOT_WORDS)) * SLOT_WORDS;
    while (slots[at + 2] !== UNUSED && (slots[at] !== low || slots[at + 1] !== high)) {
      at = (at + SLOT_WORDS) % slots.length;
    }
    return at;
  }

  #set(low: number, high: number, user: number): void {
    const at = this.#probe(low, high);
    const before = this.#slots[at + 2];
    this.#slots[at] = low;
    this.#slots[at + 1] = high;
    this.#slots[at + 2] = before === UNUSED || before === user ? user : SHARED;
    if (before === UNUSED && ++this.#count * SLOT_WORDS > this.#slots.length * 0.7) this.#grow();
  }

  #grow(): void {
    const old = this.#slots;
    this.#slots = new Int32Array(old.length * 2);
    this.#count = 0;
    for (let at = 0; at < old.length; at += SLOT_WORDS) {
      const user = old[at + 2] ?? UNUSED;
      if (user !== UNUSED) this.#set(old[at] ?? 0, old[at + 1] ?? 0, user);
    }
  }
}
