/** Files that chunks are written to, after each is verified. Runs in the data channel thread. */
import { hash } from "node:crypto";
import { open } from "node:fs/promises";
import { chunkCount, chunkHash, type ChunkManifest, type PackTicket } from "../../domain/core.ts";
import { KEY_BYTES, decodeEntry, isEmptyEntry, splitEntries } from "../../formats/packs/entries.ts";
import { decodeRecord, readRecords } from "../../formats/packs/pack-file.ts";
import { PackWriter } from "../../formats/packs/pack-writer.ts";
import type { ChunkFile, Outcome, SinkTarget } from "./messages.ts";

/** An error of this node's disk, not of a peer. */
export class DiskFault extends Error {
  /** The main thread gets the name, but not the class. */
  override readonly name = "DiskFault";
}

const chunkLength = (file: { sizeBytes: number; chunkSizeBytes: number }, index: number): number =>
  Math.min(file.chunkSizeBytes, file.sizeBytes - index * file.chunkSizeBytes);

/** The chunks are not verified, because their receiver does that. */
async function readPacked(file: ChunkFile, all: Uint8Array, indexes: readonly number[]) {
  const entries = [...splitEntries(all)];
  const locations = entries.map((entry) => (isEmptyEntry(entry) ? undefined : decodeEntry(entry)));
  const records = await readRecords(file.path, locations);
  return entries.map((entry, n) => {
    const index = indexes[n] ?? 0;
    if (isEmptyEntry(entry)) return new Uint8Array(chunkLength(file, index));
    const chunk = records[n] && decodeRecord(records[n], entry.subarray(0, KEY_BYTES));
    if (chunk === undefined) throw new RangeError(`chunk ${index} is not in its pack`);
    return chunk;
  });
}

/** @throws RangeError when the file ends before a chunk does, and errors of the disk */
export async function readChunks(
  file: ChunkFile,
  indexes: readonly number[],
): Promise<Uint8Array[]> {
  if (file.entries !== undefined) return readPacked(file, file.entries, indexes);
  const handle = await open(file.path, "r");
  try {
    return await Promise.all(
      indexes.map(async (index) => {
        const length = chunkLength(file, index);
        if (length <= 0) throw new RangeError(`there is no chunk ${index}`);
        const chunk = Buffer.allocUnsafeSlow(length);
        const { bytesRead } = await handle.read(chunk, 0, length, index * file.chunkSizeBytes);
        if (bytesRead !== length) throw new RangeError(`chunk ${index} is cut off`);
        return chunk;
      }),
    );
  } finally {
    await handle.close();
  }
}

interface Writer {
  write(index: number, bytes: Uint8Array): Promise<void>;
  takeEntries?(): Uint8Array;
  close(): Promise<void>;
}

async function openFileWriter(path: string, { chunkSizeBytes }: ChunkManifest): Promise<Writer> {
  const file = await open(path, "r+");
  return {
    async write(index, bytes) {
      for (let at = 0; at < bytes.length;) {
        const left = bytes.length - at;
        at += (await file.write(bytes, at, left, index * chunkSizeBytes + at)).bytesWritten;
      }
    },
    close: () => file.close(),
  };
}

/** The daemon's thread has reserved the space. */
function createPackWriter(ticket: PackTicket, manifest: ChunkManifest): Writer {
  const packs = new PackWriter(ticket);
  let entries: Uint8Array[] = [];
  return {
    async write(index, bytes) {
      packs.put(chunkHash(manifest, index), bytes);
      // At once, so that a failed write is that of this chunk.
      entries.push(packs.takeEntries());
    },
    takeEntries() {
      const all = new Uint8Array(Buffer.concat(entries));
      entries = [];
      return all;
    },
    close: async () => packs.close(),
  };
}

export class Sink {
  readonly #writer: Writer;
  readonly #manifest: ChunkManifest;
  readonly #writing = new Set<Promise<unknown>>();

  private constructor(writer: Writer, manifest: ChunkManifest) {
    this.#writer = writer;
    this.#manifest = manifest;
  }

  static async open(target: SinkTarget, manifest: ChunkManifest): Promise<Sink> {
    const writer =
      typeof target === "string"
        ? await openFileWriter(target, manifest)
        : createPackWriter(target, manifest);
    return new Sink(writer, manifest);
  }

  /** Returns the entries of the chunks that were written to packs since the last call. */
  takeEntries(): Uint8Array {
    return this.#writer.takeEntries?.() ?? new Uint8Array();
  }

  /** Length of that chunk in bytes; 0 when the file has no such chunk. */
  chunkLength(index: number): number {
    if (!Number.isInteger(index) || index < 0 || index >= chunkCount(this.#manifest)) return 0;
    return chunkLength(this.#manifest, index);
  }

  /** @throws DiskFault */
  async put(index: number, chunk: Uint8Array): Promise<Outcome> {
    const isRight =
      chunk.length === this.chunkLength(index) &&
      hash("sha256", chunk, "buffer").equals(chunkHash(this.#manifest, index));
    if (!isRight) return "wrong";
    const writing = this.#writer.write(index, chunk);
    this.#writing.add(writing);
    try {
      await writing;
      return "written";
    } catch (cause) {
      throw new DiskFault(`chunk ${index} cannot be written`, { cause });
    } finally {
      this.#writing.delete(writing);
    }
  }

  /** Waits for writes in progress; nothing is written after it resolves. */
  async close(): Promise<void> {
    await Promise.allSettled(this.#writing);
    await this.#writer.close();
  }
}
