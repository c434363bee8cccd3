/**
 * Chunks by their hash, one file each, within a size limit. The files are the only state: a chunk
 * appears by a rename and goes by an unlink, so a crash leaves nothing to repair. They are not
 * flushed, because every reader verifies them and a damaged one is fetched again.
 *
 * Memory does not grow with the cache. Hashes spread the chunks evenly over 256 folders, so the
 * oldest chunks of a few folders stand for the oldest of all.
 */
import { readFile, readdir, rename, rm, stat, unlink, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import {
  CHUNK_FOLDERS,
  CHUNK_SIZE_BYTES,
  KeyedLock,
  chunkPath,
  isNoFile,
  noneIfMissing,
  slices,
  type ChunkCache,
  type ChunkReservation,
} from "../../domain/index.ts";
import { makeFolders } from "../durable.ts";

const BUCKETS = Array.from({ length: 256 }, (_, n) => n.toString(16).padStart(2, "0"));
/** An eviction compares at least this many chunks, or all of a smaller cache. */
const SAMPLE_CHUNKS = 4_096;
/** The share of a sample that is evicted, so that one scan makes room for many chunks. */
const EVICTED_SHARE = 0.1;
/** More would delay the catalog, whose writes use the same threads. */
const FILES_AT_ONCE = 16;

export class ChunkFiles implements ChunkCache {
  readonly dir: string;
  readonly limitBytes: number;
  readonly #maxChunks: number;
  readonly #counts = new Map<string, number>();
  /** Chunks that have a reservation. Several may name one chunk. */
  readonly #incoming = new Map<string, { users: number; isCounted: boolean }>();
  readonly #lock = new KeyedLock();
  #onRelease: (() => void) | undefined;
  #chunks = 0;
  #nextBucket = 0;
  #nextFile = 0;
  #evictedChunks = 0;

  constructor(dir: string, limitBytes: number) {
    this.dir = dir;
    this.limitBytes = limitBytes;
    this.#maxChunks = Math.floor(limitBytes / CHUNK_SIZE_BYTES);
  }

  get bytes(): number {
    return this.#chunks * CHUNK_SIZE_BYTES;
  }

  get evictedBytes(): number {
    return this.#evictedChunks * CHUNK_SIZE_BYTES;
  }

  /** Counts the chunks of earlier runs, and applies a limit that was lowered. Call this first. */
  load(): Promise<void> {
    return this.#lock.run("space", async () => {
      await rm(join(this.dir, CHUNK_FOLDERS.incoming), { recursive: true, force: true });
      const present: string[] = await readdir(join(this.dir, CHUNK_FOLDERS.data)).catch(
        noneIfMissing,
      );
      for (const bucket of BUCKETS) if (present.includes(bucket)) await this.#list(bucket);
      await this.#shrinkTo(this.#maxChunks);
    });
  }

  has(name: string): Promise<boolean> {
    return stat(chunkPath(this.dir, name)).then(
      () => true,
      () => false,
    );
  }

  read(name: string): Promise<Uint8Array | undefined> {
    return readFile(chunkPath(this.dir, name)).catch(() => undefined);
  }

  async remove(name: string): Promise<void> {
    try {
      await unlink(chunkPath(this.dir, name));
      this.#count(name.slice(0, 2), -1);
    } catch (error) {
      if (!isNoFile(error)) throw error;
    }
  }

  reserve(names: readonly string[]): Promise<ChunkReservation> {
    return this.#lock.run("space", async () => {
      // Otherwise a small cache could evict chunks before their guests have read them.
      while (this.#incoming.size > 0 && this.#incoming.size + names.length > this.#maxChunks / 2) {
        await new Promise<void>((resolve) => (this.#onRelease = resolve));
      }
      await this.#shrinkTo(this.#maxChunks - this.#incoming.size - names.length);
      for (const name of names) {
        const known = this.#incoming.get(name) ?? { users: 0, isCounted: false };
        known.users++;
        this.#incoming.set(name, known);
      }
      return {
        write: (name, bytes) => this.#write(name, bytes),
        wrote: (name) => this.#wrote(name),
        release: () => this.#release(names),
      };
    });
  }

  async reclaim(bytes: number): Promise<number> {
    const before = this.evictedBytes;
    await this.#shrinkTo(this.#chunks - Math.ceil(bytes / CHUNK_SIZE_BYTES));
    return this.evictedBytes - before;
  }

  async #write(name: string, bytes: Uint8Array): Promise<void> {
    const scratch = join(this.dir, CHUNK_FOLDERS.incoming, `main-${this.#nextFile++}`);
    const path = chunkPath(this.dir, name);
    const write = async () => {
      await writeFile(scratch, bytes, { mode: 0o640 });
      await rename(scratch, path);
    };
    try {
      await write().catch(async (error: unknown) => {
        if (!isNoFile(error)) throw error;
        for (const one of [scratch, path]) await makeFolders(dirname(one), 0o750);
        await write();
      });
    } catch (error) {
      await rm(scratch, { force: true });
      throw error;
    }
    this.#wrote(name);
  }

  #wrote(name: string): void {
    const known = this.#incoming.get(name);
    if (known === undefined || known.isCounted) return;
    known.isCounted = true;
    this.#count(name.slice(0, 2), 1);
  }

  #release(names: readonly string[]): void {
    for (const name of names) {
      const known = this.#incoming.get(name);
      if (known !== undefined && --known.users === 0) this.#incoming.delete(name);
    }
    this.#onRelease?.();
  }

  #count(bucket: string, change: number): void {
    const before = this.#counts.get(bucket) ?? 0;
    const after = Math.max(0, before + change);
    this.#counts.set(bucket, after);
    this.#chunks += after - before;
  }

  /** Lists the chunks of a folder that have no reservation, and corrects the folder's count. */
  async #list(bucket: string): Promise<string[]> {
    const all = await readdir(join(this.dir, CHUNK_FOLDERS.data, bucket)).catch(noneIfMissing);
    const names = all.filter((name) => name.length === 64 && name.startsWith(bucket));
    const counted = names.filter((name) => this.#incoming.get(name)?.isCounted !== false);
    this.#count(bucket, counted.length - (this.#counts.get(bucket) ?? 0));
    return names.filter((name) => !this.#incoming.has(name));
  }

  async #shrinkTo(chunks: number): Promise<void> {
    while (this.#chunks > Math.max(0, chunks)) {
      const sample = await this.#takeSample();
      if (sample.length === 0 || this.#chunks <= chunks) return;
      const share = Math.max(EVICTED_SHARE, 1 - chunks / this.#chunks);
      const oldest = sample
        .sort((a, b) => a.usedAt - b.usedAt)
        .slice(0, Math.ceil(sample.length * share));
      for (const some of slices(oldest, FILES_AT_ONCE)) {
        await Promise.all(some.map(({ name }) => this.remove(name)));
      }
      this.#evictedChunks += oldest.length;
    }
  }

  async #takeSample(): Promise<{ name: string; usedAt: number }[]> {
    const sample: { name: string; usedAt: number }[] = [];
    for (let left = BUCKETS.length; left > 0 && sample.length < SAMPLE_CHUNKS; left--) {
      const bucket = BUCKETS[this.#nextBucket++ % BUCKETS.length] ?? "";
      if ((this.#counts.get(bucket) ?? 0) === 0) continue;
      for (const some of slices(await this.#list(bucket), FILES_AT_ONCE)) {
        const found = some.map(async (name) => {
          const file = await stat(chunkPath(this.dir, name)).catch(() => undefined);
          return { name, usedAt: file?.mtimeMs ?? 0 };
        });
        sample.push(...(await Promise.all(found)));
      }
    }
    return sample;
  }
}
