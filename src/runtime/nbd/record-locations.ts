/**
 * Remembers where chunks were found, for all images and threads of the disk server, which saves
 * their lookups in the index. The table has one place for each chunk, and a newer entry replaces an
 * older one. It needs no lock: an entry that two threads have mixed names no record of its chunk,
 * which the reader sees in the record's header.
 */
import {
  ENTRY_BYTES,
  KEY_BYTES,
  decodeEntry,
  encodeEntry,
  isEmptyEntry,
  type ChunkLocation,
} from "../../formats/packs/entries.ts";

/** 4 MiB, for up to 8 GiB of chunks. */
const ENTRIES = 2 ** 17;

const findPlace = (hash: Buffer): number => (hash.readUInt32LE(KEY_BYTES) % ENTRIES) * ENTRY_BYTES;

export class RecordLocations {
  readonly memory: SharedArrayBuffer;
  readonly #entries: Buffer;

  /** @param memory that of the table in another thread */
  constructor(memory = new SharedArrayBuffer(ENTRIES * ENTRY_BYTES)) {
    this.memory = memory;
    this.#entries = Buffer.from(memory);
  }

  find(hash: Buffer): ChunkLocation | undefined {
    const at = findPlace(hash);
    const isKnown =
      !isEmptyEntry(this.#entries, at) &&
      hash.compare(this.#entries, at, at + KEY_BYTES, 0, KEY_BYTES) === 0;
    return isKnown ? decodeEntry(this.#entries, at) : undefined;
  }

  add(hash: Buffer, location: ChunkLocation): void {
    this.#entries.set(encodeEntry(hash, location), findPlace(hash));
  }

  remove(hash: Buffer): void {
    const at = findPlace(hash);
    this.#entries.fill(0, at, at + ENTRY_BYTES);
  }
}
