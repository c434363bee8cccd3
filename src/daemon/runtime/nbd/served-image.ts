/**
 * Reads one artifact for the disk server: from packs, or from the whole file if the node
 * has got that meanwhile. A read never fails: it waits until the daemon has supplied its chunks.
 */
import { hash } from "node:crypto";
import { open, readFile, utimes } from "node:fs/promises";
import {
  backoffMs,
  chunkHash,
  decodeChunkManifest,
  digestToHex,
  heldManifestPath,
  isCachePack,
  isHole,
  manifestPath,
  packPath,
  wholeFilePath,
  type ChunkManifest,
} from "../../../domain/core.ts";
import { ChunkReader } from "../../../formats/packs/chunk-reader.ts";
import { readRecords, verifyRecord } from "../../../formats/packs/pack-file.ts";
import { realClock as clock } from "../../../system/clock.ts";
import type { FromServer } from "./messages.ts";

/** A cached pack's time of last use is written at most this often. */
const TOUCH_SECONDS = 10;
/** Waiting reads look for their chunks this often, also without word from the daemon. */
const RECHECK_MS = 1_000;
const RESUPPLY = { firstMs: 10, maxMs: 1_000 };

type Need = Extract<FromServer, { kind: "need" }>;

export class ServedImage {
  readonly digest: string;
  readonly manifest: ChunkManifest;
  readonly #dir: string;
  readonly #onNeed: (need: Need) => void;
  readonly #chunks: ChunkReader;
  readonly #touchedAt = new Map<number, number>();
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
    this.#chunks = new ChunkReader(dir);
  }

  /** @throws Error when the manifest is missing or damaged */
  static async open(dir: string, digest: string, onNeed: (need: Need) => void) {
    const read = async (path: string) => {
      const bytes = await readFile(path);
      if (hash("sha256", bytes) !== digestToHex(digest)) throw new Error("its manifest is damaged");
      return decodeChunkManifest(bytes);
    };
    const manifest = await read(heldManifestPath(dir, digest)).catch(() =>
      read(manifestPath(dir, digest)),
    );
    return new ServedImage(dir, digest, manifest, onNeed);
  }

  close(): void {
    this.#chunks.close();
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
      const packed = await this.#readPacked(index);
      const chunk = typeof packed === "string" ? await this.#readFile(index) : packed;
      if (chunk !== undefined) return void chunk.copy(target, 0, from);
      // A chunk that is supplied but cannot be read must not keep both processes busy.
      if (!this.#requested.has(index) && ++supplies > 2) {
        await clock.sleep(backoffMs(RESUPPLY, supplies - 2));
      }
      this.#request(index, packed === "damaged");
      await this.#awaitChange(index);
    }
  }

  async #readPacked(index: number): Promise<Buffer | "missing" | "damaged"> {
    const wanted = chunkHash(this.manifest, index);
    try {
      // The collector may move the chunk during the first attempt.
      for (let attempts = 2; attempts > 0; attempts--) {
        const location = this.#chunks.locate(wanted);
        if (location === undefined) return "missing";
        const [record] = await readRecords(this.#dir, [location]);
        const chunk = record && verifyRecord(record, wanted);
        if (chunk !== undefined) {
          if (isCachePack(location.pack)) this.#touch(location.pack);
          return chunk;
        }
        this.#chunks.refresh();
      }
    } catch {
      // The daemon reads the chunk itself before it fetches it again.
    }
    return "damaged";
  }

  /** Undefined unless the node has got the whole file meanwhile, and the chunk is intact there. */
  async #readFile(index: number): Promise<Buffer | undefined> {
    const { chunkSizeBytes, sizeBytes } = this.manifest;
    const start = index * chunkSizeBytes;
    try {
      const file = await open(wholeFilePath(this.#dir, this.digest), "r");
      const chunk = Buffer.alloc(Math.min(chunkSizeBytes, sizeBytes - start));
      await file.read(chunk, 0, chunk.length, start).finally(() => file.close());
      const isIntact = hash("sha256", chunk, "buffer").equals(chunkHash(this.manifest, index));
      return isIntact ? chunk : undefined;
    } catch {
      return undefined;
    }
  }

  #touch(pack: number): void {
    const seconds = clock.now() / 1_000;
    if (Math.abs(seconds - (this.#touchedAt.get(pack) ?? 0)) < TOUCH_SECONDS) return;
    this.#touchedAt.set(pack, seconds);
    // On a read-only disk the pack only looks older than it is.
    utimes(packPath(this.#dir, pack), seconds, seconds).catch(() => undefined);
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
