/** Writes an image's chunks into packs, except those that the chunk store has already. */
import { hash as computeHash } from "node:crypto";
import { LRUCache } from "lru-cache";
import { AppError, CHUNK_SIZE_BYTES, type PackTicket } from "../../domain/core.ts";
import { toKey } from "../../formats/packs/entries.ts";
import { PackWriter } from "../../formats/packs/pack-writer.ts";
import { toWriteFailure, type ChunkOutput } from "./chunk-output.ts";

/** Entries are handed over after 32 MiB, so that the packs are flushed while the build goes on. */
const CHUNKS_PER_REPORT = 512;
/** The files that describe packages are small, and lie close to each other. */
const RECENT_CHUNKS = 32;

export class PackOutput implements ChunkOutput {
  readonly #writer: PackWriter;
  readonly #onEntries: (entries: Uint8Array) => void;
  readonly #recent = new LRUCache<string, Buffer>({ max: RECENT_CHUNKS });
  #unreported = 0;
  /** The list of packages tolerates files that cannot be read, but images and states must not. */
  #unreadable: AppError | undefined;

  constructor(ticket: PackTicket, onEntries: (entries: Uint8Array) => void) {
    this.#writer = new PackWriter(ticket);
    this.#onEntries = onEntries;
  }

  async write(_first: number, bytes: Buffer, hashes: readonly (Buffer | undefined)[]) {
    for (const [at, hash] of hashes.entries()) {
      const start = at * CHUNK_SIZE_BYTES;
      if (hash !== undefined)
        this.#writer.put(hash, bytes.subarray(start, start + CHUNK_SIZE_BYTES));
    }
    this.#unreported += hashes.length;
    if (this.#unreported >= CHUNKS_PER_REPORT) this.#report();
  }

  /** Stores a chunk that has no place in the image yet. @returns its hash */
  async store(chunk: Buffer): Promise<Buffer> {
    const hash = computeHash("sha256", chunk, "buffer");
    await this.write(0, chunk, [hash]).catch((error: unknown) => {
      throw toWriteFailure(error);
    });
    return hash;
  }

  async read(target: Buffer, position: number, hashes: ReadonlyMap<number, Uint8Array>) {
    for (let at = 0; at < target.length;) {
      const offset = (position + at) % CHUNK_SIZE_BYTES;
      const hash = hashes.get(Math.floor((position + at) / CHUNK_SIZE_BYTES));
      if (hash !== undefined) this.readChunk(hash).copy(target, at, offset);
      at += CHUNK_SIZE_BYTES - offset;
    }
  }

  /** The caller must not change the result. @throws AppError artifact_corrupt */
  readChunk(hash: Uint8Array): Buffer {
    const key = toKey(hash);
    let chunk = this.#recent.get(key);
    let cause: unknown;
    try {
      chunk ??= this.#writer.read(hash);
    } catch (error) {
      cause = error;
    }
    if (chunk === undefined) {
      const text = "a stored chunk of the image is missing or damaged";
      throw (this.#unreadable = new AppError("artifact_corrupt", text, { cause }));
    }
    this.#recent.set(key, chunk);
    return chunk;
  }

  /** Hands over the entries of all chunks so far. @throws AppError disk_space_low, artifact_corrupt */
  flush(): void {
    if (this.#unreadable !== undefined) throw this.#unreadable;
    try {
      this.#report();
    } catch (error) {
      throw toWriteFailure(error);
    }
  }

  #report(): void {
    this.#unreported = 0;
    const entries = this.#writer.takeEntries();
    if (entries.length > 0) this.#onEntries(entries);
  }

  async finish(): Promise<void> {
    this.flush();
  }

  /** The collector removes the chunks of a build that has failed. */
  async close(): Promise<void> {
    this.#writer.close();
  }
}
