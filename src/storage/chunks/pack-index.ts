/**
 * Changes the index of the chunk store (formats/packs/index-file.ts). Lookups and changes are small
 * synchronous reads and writes, in short turns. The packs describe themselves, so an index that is
 * lost or damaged loses no chunk.
 */
import { randomBytes } from "node:crypto";
import { fdatasync, read } from "node:fs";
import { open, rm } from "node:fs/promises";
import { setImmediate as nextTurn } from "node:timers/promises";
import { promisify } from "node:util";
import { KeyedLock, packIndexPath, slices } from "../../domain/index.ts";
import {
  ENTRY_BYTES,
  decodeEntry,
  isEmptyEntry,
  splitEntries,
  type ChunkLocation,
} from "../../formats/packs/entries.ts";
import {
  BUCKET_BYTES,
  IndexFile,
  MIN_INDEX_BITS,
  SALT_BYTES,
  bucketPosition,
  encodeIndexHeader,
  findBucket,
  findInBucket,
} from "../../formats/packs/index-file.ts";
import { writeAll } from "../../formats/packs/pack-writer.ts";
import { commitFile, makeFolders, writeExactly } from "../../system/durable.ts";

/** About 2 ms. */
export const ENTRIES_PER_TURN = 256;
const BUCKETS_PER_TURN = 64;
const EMPTY_ENTRY = Buffer.alloc(ENTRY_BYTES);

function findEmpty(bucket: Buffer): number {
  for (let at = 0; at < BUCKET_BYTES; at += ENTRY_BYTES) if (isEmptyEntry(bucket, at)) return at;
  return -1;
}

export class PackIndex {
  readonly #dir: string;
  /** Changes wait while the table grows. */
  readonly #lock = new KeyedLock();
  #file: IndexFile | undefined;
  /** True for the rest of the turn in which a lookup has checked the file. */
  #isChecked = false;

  constructor(dir: string) {
    this.#dir = dir;
  }

  /** @throws errors of the disk */
  find(hash: Uint8Array): ChunkLocation | undefined {
    if (!this.#isChecked && !this.#lock.isBusy("index")) {
      // Otherwise the daemon would find chunks that the disk server cannot find.
      if (this.#file?.isReplaced() === true) this.#close();
      this.#isChecked = true;
      setImmediate(() => (this.#isChecked = false));
    }
    const entry = (this.#file ??= IndexFile.open(this.#dir, "r+"))?.find(hash);
    return entry && decodeEntry(entry);
  }

  /** @param isWanted decides about each entry, given the chunk's present location */
  put(
    entries: Uint8Array,
    isWanted: (location: ChunkLocation, present: ChunkLocation | undefined) => boolean,
  ): Promise<void> {
    return this.#inTurns(entries, async (some) => {
      for (const entry of some) {
        for (let file = this.#file ?? (await this.#grow()); ; file = await this.#grow()) {
          const number = findBucket(file, entry);
          const bucket = file.readBucket(number);
          const known = findInBucket(bucket, entry);
          const at = known < 0 ? findEmpty(bucket) : known;
          if (at < 0) continue;
          const present = known < 0 ? undefined : decodeEntry(bucket, known);
          if (isWanted(decodeEntry(entry), present)) {
            writeAll(file.fd, entry, bucketPosition(number) + at);
          }
          break;
        }
      }
    });
  }

  /** Removes the entries, except where a chunk has got another location meanwhile. */
  remove(entries: Uint8Array, isStillWanted: () => boolean = () => true): Promise<void> {
    return this.#inTurns(entries, async (some) => {
      const file = this.#file;
      if (file === undefined || !isStillWanted()) return;
      for (const entry of some) {
        const number = findBucket(file, entry);
        const bucket = file.readBucket(number);
        const at = findInBucket(bucket, entry);
        if (at < 0 || !entry.equals(bucket.subarray(at, at + ENTRY_BYTES))) continue;
        writeAll(file.fd, EMPTY_ENTRY, bucketPosition(number) + at);
      }
    });
  }

  /** Uses a descriptor of its own, so that chunks for waiting guests are added meanwhile. */
  async flush(): Promise<void> {
    const file = await this.#locked(async () => IndexFile.open(this.#dir, "r+"));
    if (file !== undefined) await promisify(fdatasync)(file.fd).finally(() => file.close());
  }

  /** Gives back the space of the table, which never shrinks otherwise. */
  clearIf(isUnused: () => Promise<boolean>): Promise<void> {
    return this.#locked(async () => {
      if (this.#file === undefined || !(await isUnused())) return;
      await rm(packIndexPath(this.#dir), { force: true });
      this.#close();
    });
  }

  close(): Promise<void> {
    return this.#lock.run("index", async () => this.#close());
  }

  #close(): void {
    this.#file?.close();
    this.#file = undefined;
  }

  #locked<T>(work: () => Promise<T>): Promise<T> {
    return this.#lock.run("index", () => {
      if (this.#file?.isReplaced() === true) this.#close();
      this.#file ??= IndexFile.open(this.#dir, "r+");
      return work();
    });
  }

  async #inTurns(entries: Uint8Array, change: (some: Buffer[]) => Promise<void>): Promise<void> {
    for (const some of slices(splitEntries(entries), ENTRIES_PER_TURN)) {
      await this.#locked(() => change(some));
      if (some.length === ENTRIES_PER_TURN) await nextTurn();
    }
  }

  /** Replaces the table with one of twice the size, or creates the first. */
  async #grow(): Promise<IndexFile> {
    const old = this.#file;
    const shape = old
      ? { bits: old.bits + 1, salt: old.salt }
      : { bits: MIN_INDEX_BITS, salt: randomBytes(SALT_BYTES) };
    const path = packIndexPath(this.#dir);
    const scratch = `${path}.new`;
    await makeFolders(this.#dir, 0o700);
    const file = await open(scratch, "w", 0o600);
    try {
      await writeExactly(file, encodeIndexHeader(shape), 0);
      const oldBuckets = 2 ** (shape.bits - 1);
      for (let first = 0; first < oldBuckets; first += BUCKETS_PER_TURN) {
        const from = Buffer.alloc(Math.min(BUCKETS_PER_TURN, oldBuckets - first) * BUCKET_BYTES);
        if (old) await promisify(read)(old.fd, from, 0, from.length, bucketPosition(first));
        const to = Buffer.alloc(2 * from.length);
        for (const entry of splitEntries(from)) {
          const start = (findBucket(shape, entry) - 2 * first) * BUCKET_BYTES;
          // A damaged entry may belong anywhere.
          if (isEmptyEntry(entry) || start < 0 || start >= to.length) continue;
          const at = findEmpty(to.subarray(start));
          if (at >= 0) to.set(entry, start + at);
        }
        // Holes would make later changes need space, also those that free the disk. On btrfs and
        // ZFS every change needs space, for which `PackStore.retire` provides.
        await writeExactly(file, to, bucketPosition(2 * first));
      }
      await commitFile(scratch, path);
    } finally {
      await file.close();
      await rm(scratch, { force: true });
    }
    this.#close();
    this.#file = IndexFile.open(this.#dir, "r+");
    if (this.#file === undefined) throw new Error(`${path} was removed while it was written`);
    return this.#file;
  }
}
