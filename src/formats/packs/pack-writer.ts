/**
 * Appends chunks to packs of its own, in any thread. The chunks become part of the store when the
 * daemon's main thread gets their entries (`PackSession.add`), which also flushes the packs.
 */
import { closeSync, mkdirSync, openSync, writeSync } from "node:fs";
import { dirname } from "node:path";
import {
  PACKS_PER_WRITER,
  isCachePack,
  isNoFile,
  packPath,
  toPack,
  type PackTicket,
} from "../../domain/core.ts";
import { ChunkReader } from "./chunk-reader.ts";
import { encodeEntry, toKey, type ChunkLocation } from "./entries.ts";
import {
  MAX_RECORD_BYTES,
  checkRecord,
  decodeRecord,
  encodePackHeader,
  encodeRecord,
  readRecordSync,
  recordHash,
  verifyRecord,
} from "./pack-file.ts";

/** For conversions. A node may have hundreds of other writers, which write each chunk at once. */
const BUFFER_BYTES = 1024 * 1024;
const LOOKUPS_PER_REFRESH = 16;

export class PackWriter {
  readonly #ticket: PackTicket;
  readonly #reader: ChunkReader;
  /** The chunks that were written or reused, by key. Stays empty unless the ticket allows reuse. */
  readonly #known = new Map<string, ChunkLocation>();
  /** The records in the buffer, by key. */
  readonly #buffered = new Map<string, Buffer>();
  #buffer: Buffer | undefined;
  #bufferedBytes = 0;
  #entries: Buffer[] = [];
  #lookups = 0;
  #part = -1;
  /** The size of the current pack. Infinity while there is none. */
  #packBytes = Infinity;
  #writtenBytes = 0;

  constructor(ticket: PackTicket) {
    this.#ticket = ticket;
    this.#reader = new ChunkReader(ticket.dir);
  }

  /** The space that the new chunks take. */
  get writtenBytes(): number {
    return this.#writtenBytes + this.#bufferedBytes;
  }

  /**
   * Copies the chunk, unless the ticket allows reuse and the store keeps it already.
   * @param hash the SHA-256 of `chunk`
   * @throws errors of the disk; the chunks since the last `takeEntries` may then be lost
   */
  put(hash: Uint8Array, chunk: Uint8Array): void {
    const key = toKey(hash);
    if (this.#buffered.has(key) || this.#known.has(key) || this.#reuse(hash, chunk)) return;
    this.#buffer ??= Buffer.allocUnsafeSlow(this.#ticket.reuses ? BUFFER_BYTES : MAX_RECORD_BYTES);
    if (this.#bufferedBytes + MAX_RECORD_BYTES > this.#buffer.length) this.#drain();
    const rest = this.#buffer.subarray(this.#bufferedBytes);
    const length = encodeRecord(rest, hash, chunk);
    this.#buffered.set(key, rest.subarray(0, length));
    this.#bufferedBytes += length;
  }

  /** Compares the bytes, so that a damaged chunk is replaced and harms no further image. */
  #reuse(hash: Uint8Array, chunk: Uint8Array): boolean {
    if (this.#ticket.reuses !== true) return false;
    try {
      // Checking for a new index costs three times as much as a lookup, and most new chunks miss.
      if (this.#lookups++ % LOOKUPS_PER_REFRESH === 0) this.#reader.refresh();
      const location = this.#reader.locateInOpenIndex(hash);
      if (location === undefined || isCachePack(location.pack)) return false;
      const stored = checkRecord(readRecordSync(this.#ticket.dir, location), hash);
      if (stored?.equals(chunk) !== true) return false;
      this.#note(hash, location);
      return true;
    } catch {
      // The new copy replaces a chunk that the disk does not return.
      return false;
    }
  }

  /**
   * Reads a chunk of the store, or a chunk that was put with a ticket that allows reuse.
   * @returns a verified copy; undefined if the chunk is missing or damaged
   */
  read(hash: Uint8Array): Buffer | undefined {
    const key = toKey(hash);
    const buffered = this.#buffered.get(key);
    if (buffered !== undefined) return decodeRecord(Buffer.from(buffered), hash);
    const location = this.#known.get(key);
    const own = location && verifyRecord(readRecordSync(this.#ticket.dir, location), hash);
    return own ?? this.#reader.read(hash);
  }

  /** Writes the buffer. @returns the entries of the chunks that were put since the last call */
  takeEntries(): Uint8Array {
    this.#drain();
    const entries = new Uint8Array(Buffer.concat(this.#entries));
    this.#entries = [];
    return entries;
  }

  close(): void {
    this.#reader.close();
  }

  #note(hash: Uint8Array, location: ChunkLocation): void {
    if (this.#ticket.reuses === true) this.#known.set(toKey(hash), location);
    this.#entries.push(encodeEntry(hash, location));
  }

  #drain(): void {
    if (this.#buffer === undefined || this.#bufferedBytes === 0) return;
    try {
      const fd = this.#openPack();
      try {
        writeAll(fd, this.#buffer.subarray(0, this.#bufferedBytes), this.#packBytes);
      } finally {
        closeSync(fd);
      }
      const pack = toPack(this.#ticket.writer, this.#part);
      for (const record of this.#buffered.values()) {
        const location = { pack, offset: this.#packBytes, length: record.length };
        this.#note(recordHash(record), location);
        this.#packBytes += record.length;
      }
      this.#writtenBytes += this.#bufferedBytes;
    } finally {
      this.#buffered.clear();
      this.#bufferedBytes = 0;
    }
  }

  /** Opens the pack for each write, because the cache may evict it at any time. */
  #openPack(): number {
    const { dir, writer, maxPackBytes, digest } = this.#ticket;
    const path = () => packPath(dir, toPack(writer, this.#part));
    try {
      if (this.#packBytes < maxPackBytes) return openSync(path(), "r+");
    } catch (error) {
      if (!isNoFile(error) || !isCachePack(toPack(writer, 0))) throw error;
    }
    this.#packBytes = Infinity;
    for (let left = PACKS_PER_WRITER; left > 0; left--) {
      this.#part = (this.#part + 1) % PACKS_PER_WRITER;
      const fd = createFile(path());
      // Another thread has the same ticket.
      if (fd === undefined) continue;
      const header = encodePackHeader(digest);
      try {
        writeAll(fd, header, 0);
      } catch (error) {
        closeSync(fd);
        throw error;
      }
      this.#packBytes = header.length;
      return fd;
    }
    throw new RangeError(`a writer can have at most ${PACKS_PER_WRITER} packs`);
  }
}

/** Undefined if the file exists. */
function createFile(path: string, isFirstAttempt = true): number | undefined {
  try {
    return openSync(path, "wx", 0o600);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "EEXIST") return undefined;
    if (!isNoFile(error) || !isFirstAttempt) throw error;
  }
  // One folder at a time, because the recursive form reports a full disk as ENOENT.
  for (const folder of [dirname(dirname(path)), dirname(path)]) {
    try {
      mkdirSync(folder, { mode: 0o700 });
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "EEXIST") throw error;
    }
  }
  return createFile(path, false);
}

/** A write to a nearly full disk may store only a part, and report no error. */
export function writeAll(fd: number, bytes: Uint8Array, position: number): void {
  for (let done = 0; done < bytes.length;) {
    done += writeSync(fd, bytes, done, bytes.length - done, position + done);
  }
}
