/**
 * Reads chunks for all guests of one thread, while the daemon changes the store. Node's thread pool
 * waits for the disk, so that the thread goes on during a cold read.
 */
import { hash as computeHash } from "node:crypto";
import { read } from "node:fs";
import { open, utimes, type FileHandle } from "node:fs/promises";
import { LRUCache } from "lru-cache";
import { CHUNK_SIZE_BYTES, isCachePack, packPath, wholeFilePath } from "../../domain/core.ts";
import { decodeEntry, type ChunkLocation } from "../../formats/packs/entries.ts";
import {
  BUCKET_BYTES,
  IndexFile,
  bucketPosition,
  findBucket,
  findInBucket,
} from "../../formats/packs/index-file.ts";
import { MAX_RECORD_BYTES, checkRecord } from "../../formats/packs/pack-file.ts";
import { realClock as clock } from "../../system/clock.ts";
import { OpenFiles } from "./open-files.ts";
import type { RecordLocations } from "./record-locations.ts";

const MAX_INFLATED_BYTES = 8 * 1024 * 1024;

export type ReadChunk = Buffer | "missing" | "damaged";

interface WantedRecord {
  /** The chunk's place in the request. */
  readonly n: number;
  readonly hash: Buffer;
  location: ChunkLocation | undefined;
  /** Whether an earlier read has left the location. */
  readonly isKnown: boolean;
}

type FoundRecord = WantedRecord & { readonly location: ChunkLocation };

const isFound = (record: WantedRecord): record is FoundRecord => record.location !== undefined;

type Run = [FoundRecord, ...FoundRecord[]];

/** @returns the part of `target` that was filled */
const readAt = (fd: number, target: Buffer, position: number): Promise<Buffer> =>
  new Promise((resolve, reject) => {
    read(fd, target, 0, target.length, position, (error, length) => {
      if (error === null) resolve(target.subarray(0, length));
      else reject(error);
    });
  });

/** Groups the records that follow each other in a pack. */
function toRuns(records: readonly FoundRecord[]): Run[] {
  const runs: Run[] = [];
  let end: { pack: number; offset: number } | undefined;
  for (const record of records) {
    const { pack, offset, length } = record.location;
    if (end?.pack === pack && end.offset === offset) runs.at(-1)?.push(record);
    else runs.push([record]);
    end = { pack, offset: offset + length };
  }
  return runs;
}

export class StoredChunks {
  readonly #dir: string;
  readonly #locations: RecordLocations;
  /** Metadata is stored deflated, and guests read it in small pieces. By hash. */
  readonly #inflated = new LRUCache<string, Buffer>({
    maxSize: MAX_INFLATED_BYTES,
    sizeCalculation: ({ length }) => Math.max(1, length),
  });
  readonly #packs = new OpenFiles((pack: number) => this.#openPack(pack));
  readonly #wholeFiles = new OpenFiles((path: string) => open(path, "r"));
  readonly #index = new OpenFiles(async (dir: string) => {
    const index = IndexFile.open(dir);
    if (index === undefined) throw new Error("the store has no index");
    return index;
  });

  /** @param dir the chunk store's folder */
  constructor(dir: string, locations: RecordLocations) {
    this.#dir = dir;
    this.#locations = locations;
  }

  /**
   * Returns intact chunks, and never rejects.
   * @param scratch has `MAX_RECORD_BYTES` for each hash. The chunks may share its memory
   */
  async read(hashes: readonly Buffer[], scratch: Buffer): Promise<ReadChunk[]> {
    const chunks = await this.#readOnce(hashes, scratch);
    const failed = hashes.filter((_, n) => chunks[n] === "damaged");
    if (failed.length === 0) return chunks;
    // The collector may have moved these chunks.
    for (const hash of failed) this.#locations.remove(hash);
    this.#index.drop(this.#dir);
    const room = Buffer.allocUnsafeSlow(failed.length * MAX_RECORD_BYTES);
    const again = await this.#readOnce(failed, room);
    return chunks.map((chunk) => (chunk === "damaged" ? (again.shift() ?? chunk) : chunk));
  }

  /** Undefined unless the node has the image's whole file, and the chunk is intact there. */
  async readFromFile(digest: string, index: number, hash: Buffer): Promise<Buffer | undefined> {
    const chunk = await this.#wholeFiles
      .use(wholeFilePath(this.#dir, digest), ({ fd }) =>
        readAt(fd, Buffer.allocUnsafeSlow(CHUNK_SIZE_BYTES), index * CHUNK_SIZE_BYTES),
      )
      .catch(() => undefined);
    return chunk && computeHash("sha256", chunk, "buffer").equals(hash) ? chunk : undefined;
  }

  async #readOnce(hashes: readonly Buffer[], scratch: Buffer) {
    const chunks = hashes.map(
      (hash): ReadChunk => this.#inflated.get(hash.toString("latin1")) ?? "missing",
    );
    const wanted: WantedRecord[] = [];
    hashes.forEach((hash, n) => {
      if (chunks[n] !== "missing") return;
      const location = this.#locations.find(hash);
      wanted.push({ n, hash, location, isKnown: location !== undefined });
    });
    await this.#locateEach(wanted.filter(({ isKnown }) => !isKnown));
    let used = 0;
    const reads = toRuns(wanted.filter(isFound)).map((run) => {
      const length = run.reduce((sum, { location }) => sum + location.length, 0);
      return this.#readRun(run, scratch.subarray(used, (used += length)), chunks);
    });
    await Promise.all(reads);
    return chunks;
  }

  /** Puts the results into `chunks`. */
  async #readRun(run: Run, target: Buffer, chunks: ReadChunk[]): Promise<void> {
    const { pack, offset: start } = run[0].location;
    const bytes = await this.#packs
      .use(pack, ({ fd }) => readAt(fd, target, start))
      .catch(() => Buffer.alloc(0));
    for (const { n, hash, location, isKnown } of run) {
      const at = location.offset - start;
      const record = bytes.subarray(at, at + location.length);
      const chunk = checkRecord(record, hash);
      chunks[n] = chunk ?? "damaged";
      if (chunk === undefined) {
        this.#packs.drop(pack);
        continue;
      }
      if (!isKnown) this.#locations.add(hash, location);
      if (chunk.buffer !== record.buffer) this.#inflated.set(hash.toString("latin1"), chunk);
    }
  }

  async #locateEach(records: readonly WantedRecord[]): Promise<void> {
    const lookups = records.map(async (record) => {
      const found = await this.#locate(record.hash);
      // The daemon also cuts a damaged length, and would find nothing to repair.
      record.location = found && { ...found, length: Math.min(found.length, MAX_RECORD_BYTES) };
    });
    await Promise.all(lookups);
  }

  /** Also undefined if the index cannot be read: the daemon looks itself before it fetches. */
  #locate(hash: Buffer): Promise<ChunkLocation | undefined> {
    const find = () =>
      this.#index.use(this.#dir, async (index) => {
        const bucket = Buffer.allocUnsafe(BUCKET_BYTES);
        const position = bucketPosition(findBucket(index, hash));
        const isWhole = (await readAt(index.fd, bucket, position)).length === BUCKET_BYTES;
        const at = isWhole ? findInBucket(bucket, hash) : -1;
        if (at >= 0) return decodeEntry(bucket, at);
        if (index.isReplaced()) throw new Error("the index has grown");
        return undefined;
      });
    return find()
      .catch(find)
      .catch(() => undefined);
  }

  async #openPack(pack: number): Promise<FileHandle> {
    const path = packPath(this.#dir, pack);
    const file = await open(path, "r");
    const seconds = clock.now() / 1_000;
    // The cache evicts by this time. On a read-only disk the pack only looks older than it is.
    if (isCachePack(pack)) utimes(path, seconds, seconds).catch(() => undefined);
    return file;
  }
}
