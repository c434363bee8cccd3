/**
 * Reads one artifact for the disk server: from packs, or from the whole file if the node
 * has got that meanwhile. A read never fails: it waits until the daemon has supplied its chunks.
 */
import { findHash } from "../../formats/packs/compact-manifest.ts";
import {
  CHUNK_SIZE_BYTES,
  backoffMs,
  listChunks,
  type CompactManifest,
} from "../../domain/core.ts";
import { MAX_RECORD_BYTES } from "../../formats/packs/pack-file.ts";
import { realClock as clock } from "../../system/clock.ts";
import type { FromServer } from "./messages.ts";
import type { ReadChunk, StoredChunks } from "./stored-chunks.ts";

/** Waiting reads look for their chunks this often, also without word from the daemon. */
const RECHECK_MS = 1_000;
const RESUPPLY = { firstMs: 10, maxMs: 1_000 };
const HOLE = Buffer.alloc(CHUNK_SIZE_BYTES);

type Need = Extract<FromServer, { kind: "need" }>;

export interface ByteRange {
  readonly offset: number;
  readonly length: number;
}

export class ServedImage {
  readonly digest: string;
  readonly manifest: CompactManifest;
  readonly #chunks: StoredChunks;
  readonly #onNeed: (need: Need) => void;
  /** Chunks that the daemon was asked for, and those that it is about to be asked for. */
  readonly #requested = new Set<number>();
  #unsent: { indexes: number[]; damaged: number[] } | undefined;
  readonly #waiting = new Map<number, (() => void)[]>();

  constructor(
    digest: string,
    manifest: CompactManifest,
    chunks: StoredChunks,
    onNeed: (need: Need) => void,
  ) {
    this.digest = digest;
    this.manifest = manifest;
    this.#chunks = chunks;
    this.#onNeed = onNeed;
  }

  /**
   * Returns the bytes of a range in parts, which the caller must not change.
   * @param scratch has `MAX_RECORD_BYTES` for each chunk of the range. The parts may lie in it
   * @param chunks those that were read ahead, by index. Gets the others
   * @param isWanted when this turns false, the read ends with zeros for the missing chunks
   */
  async read(
    { offset, length }: ByteRange,
    scratch: Buffer,
    chunks: Map<number, Buffer>,
    isWanted: () => boolean,
  ): Promise<Buffer[]> {
    const indexes = listChunks(offset, length);
    const data = this.#listData(indexes.filter((index) => !chunks.has(index)));
    let lacking = data.length === 0 ? [] : await this.#readPresent(data, scratch, chunks);
    for (let supplies = 0; lacking.length > 0 && isWanted();) {
      // A chunk that is supplied but cannot be read must not keep both processes busy.
      if (lacking.some(({ index }) => !this.#requested.has(index)) && ++supplies > 2) {
        await clock.sleep(backoffMs(RESUPPLY, supplies - 2));
      }
      for (const { index, fault } of lacking) this.#request(index, fault === "damaged");
      await Promise.all(lacking.map(({ index }) => this.#awaitChange(index)));
      const room = Buffer.allocUnsafeSlow(lacking.length * MAX_RECORD_BYTES);
      lacking = await this.#readPresent(lacking, room, chunks);
    }
    return indexes.map((index) => {
      const start = index * CHUNK_SIZE_BYTES;
      const end = Math.min(CHUNK_SIZE_BYTES, offset + length - start);
      const chunk = chunks.get(index) ?? HOLE;
      // A manifest may name a short chunk anywhere, and a reply must have its announced length.
      const whole = chunk.length < end ? Buffer.concat([chunk], end) : chunk;
      return whole.subarray(Math.max(0, offset - start), end);
    });
  }

  /** Returns the chunks that the packs have intact, by index. Requests none, and never rejects. */
  async readStored(indexes: readonly number[], scratch: Buffer): Promise<Map<number, Buffer>> {
    const data = this.#listData(indexes);
    const hashes = data.map(({ hash }) => hash);
    const packed = await this.#chunks.read(hashes, scratch);
    const chunks = new Map<number, Buffer>();
    for (const [n, { index }] of data.entries()) {
      const chunk = packed[n];
      if (typeof chunk === "object") chunks.set(index, chunk);
    }
    return chunks;
  }

  onSupplied(indexes: readonly number[]): void {
    for (const index of indexes) {
      this.#requested.delete(index);
      this.#wake(index);
    }
  }

  /** Asks for the missing chunks again, because a new daemon knows no earlier requests. */
  onNewDaemon(): void {
    this.onSupplied([...this.#requested]);
  }

  #listData(indexes: readonly number[]): { index: number; hash: Buffer }[] {
    return indexes.flatMap((index) => {
      const hash = findHash(this.manifest, index);
      return hash === undefined ? [] : [{ index, hash }];
    });
  }

  /** Puts the chunks that the node has into `chunks`, by index. @returns the others */
  async #readPresent(
    wanted: readonly { index: number; hash: Buffer }[],
    scratch: Buffer,
    chunks: Map<number, Buffer>,
  ) {
    const hashes = wanted.map(({ hash }) => hash);
    const packed = await this.#chunks.read(hashes, scratch);
    const lacking: { index: number; hash: Buffer; fault: Exclude<ReadChunk, Buffer> }[] = [];
    const reads = wanted.map(async ({ index, hash }, n) => {
      const found = packed[n] ?? "missing";
      if (typeof found !== "string") return void chunks.set(index, found);
      const chunk = await this.#chunks.readFromFile(this.digest, index, hash);
      if (chunk === undefined) lacking.push({ index, hash, fault: found });
      else chunks.set(index, chunk);
    });
    await Promise.all(reads);
    return lacking.sort((a, b) => a.index - b.index);
  }

  /** Collects the chunks that the reads of this turn lack into one message. */
  #request(index: number, isDamaged: boolean): void {
    if (this.#requested.has(index)) return;
    this.#requested.add(index);
    if (this.#unsent === undefined) {
      const need = (this.#unsent = { indexes: [], damaged: [] });
      setImmediate(() => {
        this.#unsent = undefined;
        this.#onNeed({ kind: "need", digest: this.digest, ...need });
      });
    }
    this.#unsent.indexes.push(index);
    if (isDamaged) this.#unsent.damaged.push(index);
  }

  #awaitChange(index: number): Promise<void> {
    return new Promise((resolve) => {
      const timer = clock.after(RECHECK_MS, () => this.#wake(index));
      const waiting = this.#waiting.get(index) ?? [];
      this.#waiting.set(index, waiting);
      waiting.push(() => {
        timer.cancel();
        resolve();
      });
    });
  }

  #wake(index: number): void {
    const waiting = this.#waiting.get(index) ?? [];
    this.#waiting.delete(index);
    for (const resume of waiting) resume();
  }
}
