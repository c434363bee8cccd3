/**
 * Reads one artifact for the disk server: from the chunk cache, or from the whole file if the node
 * has got that meanwhile. A read never fails: it waits until the daemon has supplied its chunks.
 */
import { hash } from "node:crypto";
import { closeSync, futimesSync, openSync, read } from "node:fs";
import { readFile } from "node:fs/promises";
import { promisify } from "node:util";
import {
  backoffMs,
  chunkCount,
  chunkHash,
  chunkName,
  chunkPath,
  decodeChunkManifest,
  digestToHex,
  isHole,
  manifestPath,
  wholeFilePath,
  type ChunkManifest,
} from "../../../domain/core.ts";
import { realClock as clock } from "../../../system/clock.ts";
import type { FromServer } from "./messages.ts";

const readAt = promisify(read);

/** A chunk's time of last use is written at most this often. */
const TOUCH_SECONDS = 10;
/** Waiting reads look for their chunks this often, also without word from the daemon. */
const RECHECK_MS = 1_000;
const RESUPPLY = { firstMs: 10, maxMs: 1_000 };

/** Bits of a chunk's state: where its bytes have been verified. */
const VERIFIED = { cache: 1, file: 2 } as const;
type Source = keyof typeof VERIFIED;

type Need = Extract<FromServer, { kind: "need" }>;

export class ServedImage {
  readonly digest: string;
  readonly manifest: ChunkManifest;
  readonly #dir: string;
  readonly #onNeed: (need: Need) => void;
  readonly #verified: Uint8Array;
  readonly #touchedAt: Uint32Array;
  /** Chunks that the daemon was asked for, and those that it is about to be asked for. */
  readonly #requested = new Set<number>();
  #unsent: { indexes: number[]; damaged: number[] } | undefined;
  readonly #waiting = new Map<number, (() => void)[]>();

  private constructor(
    dir: string,
    digest: string,
    manifest: ChunkManifest,
    onNeed: (need: Need) => void,
  ) {
    this.#dir = dir;
    this.digest = digest;
    this.manifest = manifest;
    this.#onNeed = onNeed;
    this.#verified = new Uint8Array(chunkCount(manifest));
    this.#touchedAt = new Uint32Array(chunkCount(manifest));
  }

  /** @throws Error when the manifest is missing or damaged */
  static async open(dir: string, digest: string, onNeed: (need: Need) => void) {
    const bytes = await readFile(manifestPath(dir, digest));
    if (hash("sha256", bytes) !== digestToHex(digest)) throw new Error("its manifest is damaged");
    return new ServedImage(dir, digest, decodeChunkManifest(bytes), onNeed);
  }

  /** The indexes of the chunks that a range touches. */
  *chunksOf(offset: number, length: number): Generator<number> {
    const size = this.manifest.chunkSizeBytes;
    for (let index = Math.floor(offset / size); index * size < offset + length; index++) {
      yield index;
    }
  }

  /**
   * Fills `target` with the bytes from `offset` on.
   * @param isWanted when this turns false, the read ends with `target` incomplete
   */
  async read(target: Buffer, offset: number, isWanted: () => boolean): Promise<void> {
    const size = this.manifest.chunkSizeBytes;
    const parts: Promise<void>[] = [];
    for (const index of this.chunksOf(offset, target.length)) {
      const start = Math.max(offset, index * size);
      const part = target.subarray(start - offset, (index + 1) * size - offset);
      if (isHole(this.manifest, index)) part.fill(0);
      else parts.push(this.#readChunk(index, start - index * size, part, isWanted));
    }
    await Promise.all(parts);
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

  async #readChunk(index: number, from: number, target: Buffer, isWanted: () => boolean) {
    for (let supplies = 0; isWanted();) {
      const cached = await this.#readFrom("cache", index, from, target);
      if (cached === "read" || (await this.#readFrom("file", index, from, target)) === "read") {
        return;
      }
      // A chunk that is supplied but cannot be read must not keep both processes busy.
      if (!this.#requested.has(index) && ++supplies > 2) {
        await clock.sleep(backoffMs(RESUPPLY, supplies - 2));
      }
      this.#request(index, cached === "damaged");
      await this.#awaitChange(index);
    }
  }

  /** Verifies a chunk at its first read, so that nothing damaged by a power cut gets through. */
  async #readFrom(source: Source, index: number, from: number, target: Buffer) {
    const { manifest } = this;
    const start = index * manifest.chunkSizeBytes;
    const base = source === "cache" ? 0 : start;
    let fd: number;
    try {
      const isCache = source === "cache";
      const path = isCache
        ? chunkPath(this.#dir, chunkName(manifest, index))
        : wholeFilePath(this.#dir, this.digest);
      // Opening takes less than the way to a thread and back.
      fd = openSync(path, "r");
    } catch {
      this.#verified[index] = (this.#verified[index] ?? 0) & ~VERIFIED[source];
      return "missing";
    }
    try {
      if (((this.#verified[index] ?? 0) & VERIFIED[source]) !== 0) {
        const { bytesRead } = await readAt(fd, target, 0, target.length, base + from);
        if (bytesRead !== target.length) throw new Error("the chunk is cut off");
      } else {
        const length = Math.min(manifest.chunkSizeBytes, manifest.sizeBytes - start);
        const whole = target.length === length ? target : Buffer.allocUnsafe(length);
        const { bytesRead } = await readAt(fd, whole, 0, length, base);
        const sum = hash("sha256", whole.subarray(0, bytesRead), "buffer");
        if (!sum.equals(chunkHash(manifest, index))) throw new Error("the chunk is damaged");
        if (whole !== target) whole.copy(target, 0, from);
        this.#verified[index] = (this.#verified[index] ?? 0) | VERIFIED[source];
      }
      if (source === "cache") this.#touch(index, fd);
      return "read";
    } catch {
      this.#verified[index] = (this.#verified[index] ?? 0) & ~VERIFIED[source];
      return "damaged";
    } finally {
      closeSync(fd);
    }
  }

  #touch(index: number, fd: number): void {
    const seconds = clock.now() / 1_000;
    if (Math.abs(seconds - (this.#touchedAt[index] ?? 0)) < TOUCH_SECONDS) return;
    this.#touchedAt[index] = seconds;
    try {
      futimesSync(fd, seconds, seconds);
    } catch {
      // On a read-only disk the chunk only looks older than it is.
    }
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
