/**
 * The index finds a chunk's record by its hash. It is a hash table in a file, so that no thread or
 * process has to load it: a lookup is one small read. Only the daemon's main thread changes it.
 *
 * Encoding: a header in the place of one bucket (8 bytes magic `TCINDEX1`, u32 bits, u32 zero, 16
 * bytes salt), then 2 ** bits buckets of 64 entries. The salt keeps an image from filling one
 * bucket on purpose. A table with a full bucket is replaced with one of twice the size.
 */
import { closeSync, fstatSync, openSync, readSync, statSync } from "node:fs";
import { packIndexPath } from "../../domain/core.ts";
import { ENTRY_BYTES, KEY_BYTES, isEmptyEntry, toBuffer } from "./entries.ts";
import { isLostFile } from "./pack-file.ts";

const MAGIC = "TCINDEX1";
export const BUCKET_BYTES = 64 * ENTRY_BYTES;
const AT = { bits: 8, salt: 16, end: 32 } as const;
export const SALT_BYTES = AT.end - AT.salt;
export const MIN_INDEX_BITS = 4;
const MAX_BITS = 30;

export interface IndexShape {
  readonly bits: number;
  readonly salt: Buffer;
}

export function encodeIndexHeader({ bits, salt }: IndexShape): Buffer {
  const header = Buffer.alloc(BUCKET_BYTES);
  header.write(MAGIC, "latin1");
  header.writeUInt32LE(bits, AT.bits);
  header.set(salt, AT.salt);
  return header;
}

export const bucketPosition = (bucket: number): number => (bucket + 1) * BUCKET_BYTES;

/** Uses the highest bits, so that bucket N of a table becomes buckets 2N and 2N + 1 of the next. */
export function findBucket({ bits, salt }: IndexShape, key: Buffer): number {
  let sum = 0;
  for (let at = 0; at < KEY_BYTES; at += 4) {
    sum = (sum + Math.imul(key.readInt32LE(at), salt.readInt32LE(at) | 1)) | 0;
  }
  return sum >>> (32 - bits);
}

/** The position of a key's entry in its bucket, or -1. */
export function findInBucket(bucket: Buffer, key: Buffer): number {
  const first = key.readInt32LE(0);
  for (let at = 0; at < BUCKET_BYTES; at += ENTRY_BYTES) {
    if (bucket.readInt32LE(at) !== first || isEmptyEntry(bucket, at)) continue;
    if (bucket.compare(key, 0, KEY_BYTES, at, at + KEY_BYTES) === 0) return at;
  }
  return -1;
}

export class IndexFile implements IndexShape {
  readonly fd: number;
  readonly bits: number;
  readonly salt: Buffer;
  readonly #path: string;
  readonly #inode: bigint;
  readonly #header: Buffer;
  readonly #bucket = Buffer.alloc(BUCKET_BYTES);

  private constructor(path: string, fd: number, header: Buffer) {
    this.#path = path;
    this.fd = fd;
    this.#header = header;
    this.#inode = fstatSync(fd, { bigint: true }).ino;
    this.bits = header.readUInt32LE(AT.bits);
    this.salt = header.subarray(AT.salt, AT.end);
  }

  /** Undefined if the index is missing, or its header is damaged. @throws errors of the disk */
  static open(dir: string, flags: "r" | "r+" = "r"): IndexFile | undefined {
    const path = packIndexPath(dir);
    let fd: number;
    try {
      fd = openSync(path, flags);
    } catch (error) {
      if (isLostFile(error)) return undefined;
      throw error;
    }
    let file: IndexFile | undefined;
    try {
      const header = Buffer.alloc(AT.end);
      readSync(fd, header, 0, header.length, 0);
      const bits = header.readUInt32LE(AT.bits);
      const isValid =
        header.toString("latin1", 0, MAGIC.length) === MAGIC &&
        bits >= MIN_INDEX_BITS &&
        bits <= MAX_BITS &&
        fstatSync(fd).size === bucketPosition(2 ** bits);
      if (isValid) file = new IndexFile(path, fd, header);
      return file;
    } finally {
      if (file === undefined) closeSync(fd);
    }
  }

  /** Reports whether another file has taken this file's name, or others can no longer open it. */
  isReplaced(): boolean {
    try {
      const { ino, size } = statSync(this.#path, { bigint: true });
      if (ino !== this.#inode || Number(size) !== bucketPosition(2 ** this.bits)) return true;
      const header = Buffer.alloc(AT.end);
      readSync(this.fd, header, 0, header.length, 0);
      return !header.equals(this.#header);
    } catch (error) {
      if (isLostFile(error)) return true;
      throw error;
    }
  }

  /** The result is valid until the next call. */
  readBucket(bucket: number): Buffer {
    const length = readSync(this.fd, this.#bucket, 0, BUCKET_BYTES, bucketPosition(bucket));
    return length === BUCKET_BYTES ? this.#bucket : this.#bucket.fill(0);
  }

  /** Returns the chunk's entry, which is valid until the next call. @param hash or an entry */
  find(hash: Uint8Array): Buffer | undefined {
    const key = toBuffer(hash);
    const bucket = this.readBucket(findBucket(this, key));
    const at = findInBucket(bucket, key);
    return at < 0 ? undefined : bucket.subarray(at, at + ENTRY_BYTES);
  }

  close(): void {
    closeSync(this.fd);
  }
}
