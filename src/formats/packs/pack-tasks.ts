/**
 * The long work on packs. It runs in the thread that reads large files, and takes turns with that
 * thread's other tasks. Inputs and results can be sent between threads.
 */
import { createHash, hash } from "node:crypto";
import { closeSync, ftruncateSync, openSync, readSync } from "node:fs";
import { setImmediate as nextTurn } from "node:timers/promises";
import {
  CHUNK_HASH_BYTES,
  CHUNK_SIZE_BYTES,
  chunkCount,
  chunkHash,
  isCachePack,
  isHole,
  type ChunkManifest,
  type PackTicket,
} from "../../domain/core.ts";
import type { HashedChunk } from "../../domain/index.ts";
import { applyChanges } from "./apply-changes.ts";
import { ChunkReader } from "./chunk-reader.ts";
import { decodeEntry, splitEntries } from "./entries.ts";
import { isLostFile, readRecordSync, recordHash, scanPack, verifyEntry } from "./pack-file.ts";
import { PackWriter, writeAll } from "./pack-writer.ts";
import { surveyPacks } from "./survey.ts";

const CHUNKS_PER_TURN = 32;
const ZERO_CHUNK = Buffer.alloc(CHUNK_SIZE_BYTES);

async function* inTurns<T>(items: Iterable<T>, signal: AbortSignal): AsyncGenerator<T> {
  let count = 0;
  for (const item of items) {
    signal.throwIfAborted();
    yield item;
    if (++count % CHUNKS_PER_TURN === 0) await nextTurn();
  }
}

function* listIndexes(manifest: ChunkManifest, withHoles = false): Generator<number> {
  for (let index = 0; index < chunkCount(manifest); index++) {
    if (withHoles || !isHole(manifest, index)) yield index;
  }
}

const chunkBytes = ({ sizeBytes }: ChunkManifest, index: number): number =>
  Math.min(CHUNK_SIZE_BYTES, sizeBytes - index * CHUNK_SIZE_BYTES);

async function write(ticket: PackTicket, work: (writer: PackWriter) => Promise<void>) {
  const writer = new PackWriter(ticket);
  try {
    await work(writer);
    return writer.takeEntries();
  } finally {
    writer.close();
  }
}

interface Image {
  readonly dir: string;
  readonly manifest: ChunkManifest;
}

async function* readImage({ dir, manifest }: Image, withHoles: boolean, signal: AbortSignal) {
  const reader = new ChunkReader(dir);
  try {
    for await (const index of inTurns(listIndexes(manifest, withHoles), signal)) {
      const chunk = isHole(manifest, index)
        ? ZERO_CHUNK.subarray(0, chunkBytes(manifest, index))
        : reader.read(chunkHash(manifest, index));
      if (chunk === undefined) throw new Error(`chunk ${index} is missing or damaged`);
      yield { index, chunk };
    }
  } finally {
    reader.close();
  }
}

const TASKS = {
  survey: surveyPacks,
  applyChanges,

  /** Returns an entry for each record of a pack. */
  list: async ({ dir, pack }: { dir: string; pack: number }) =>
    new Uint8Array(Buffer.concat([...scanPack(dir, pack)])),

  /** Copies records to new packs, and leaves out those that are damaged. @returns the new entries */
  copy: (input: { ticket: PackTicket; entries: Uint8Array }, signal: AbortSignal) =>
    write(input.ticket, async (writer) => {
      for await (const entry of inTurns(splitEntries(input.entries), signal)) {
        const record = readRecordSync(input.ticket.dir, decodeEntry(entry));
        const chunk = verifyEntry(record, entry);
        if (chunk !== undefined) writer.put(recordHash(record), chunk);
      }
    }),

  /** Returns those of the entries whose records are damaged or cannot be read. */
  async findDamaged(input: { dir: string; entries: Uint8Array }, signal: AbortSignal) {
    const damaged: Buffer[] = [];
    for await (const entry of inTurns(splitEntries(input.entries), signal)) {
      try {
        if (verifyEntry(readRecordSync(input.dir, decodeEntry(entry)), entry)) continue;
      } catch (error) {
        if (!isLostFile(error)) throw error;
      }
      damaged.push(entry);
    }
    return new Uint8Array(Buffer.concat(damaged));
  },

  /** Returns entries for the intact records of chunks that the index does not list as kept. */
  async findUnlisted({ dir, packs }: { dir: string; packs: number[] }, signal: AbortSignal) {
    const reader = new ChunkReader(dir);
    const found: Buffer[] = [];
    for (const pack of packs) {
      try {
        for await (const entry of inTurns(scanPack(dir, pack), signal)) {
          const known = reader.locate(entry);
          if (known !== undefined && !isCachePack(known.pack)) continue;
          if (verifyEntry(readRecordSync(dir, decodeEntry(entry)), entry)) found.push(entry);
        }
      } catch {
        // The other packs may still have the chunks.
        signal.throwIfAborted();
      } finally {
        reader.close();
      }
    }
    return new Uint8Array(Buffer.concat(found));
  },

  /** Stores verified chunks. @returns entries */
  putChunks: (input: { ticket: PackTicket; chunks: readonly HashedChunk[] }, signal: AbortSignal) =>
    write(input.ticket, async (writer) => {
      for await (const chunk of inTurns(input.chunks, signal)) writer.put(chunk.hash, chunk.bytes);
    }),

  /** Stores the chunks of a whole file, and leaves out those that are damaged. @returns entries */
  packFile: (
    input: { ticket: PackTicket; path: string; manifest: ChunkManifest; indexes: number[] },
    signal: AbortSignal,
  ) =>
    write(input.ticket, async (writer) => {
      const fd = openSync(input.path, "r");
      try {
        const buffer = Buffer.alloc(CHUNK_SIZE_BYTES);
        for await (const index of inTurns(input.indexes, signal)) {
          const length = chunkBytes(input.manifest, index);
          const read = readSync(fd, buffer, 0, length, index * CHUNK_SIZE_BYTES);
          const chunk = buffer.subarray(0, read);
          const sum = hash("sha256", chunk, "buffer");
          const at = index * CHUNK_HASH_BYTES;
          if (sum.compare(input.manifest.hashes, at, at + sum.length) === 0) writer.put(sum, chunk);
        }
      } finally {
        closeSync(fd);
      }
    }),

  /** Writes an image to a new sparse file, without a flush. */
  async writeFile(input: Image & { path: string }, signal: AbortSignal): Promise<void> {
    const fd = openSync(input.path, "wx", 0o600);
    try {
      ftruncateSync(fd, input.manifest.sizeBytes);
      for await (const { index, chunk } of readImage(input, false, signal)) {
        writeAll(fd, chunk, index * CHUNK_SIZE_BYTES);
      }
    } finally {
      closeSync(fd);
    }
  },

  /** Computes what `sha256sum` gives for an image's file. */
  async sum(input: Image, signal: AbortSignal): Promise<string> {
    const sum = createHash("sha256");
    for await (const { chunk } of readImage(input, true, signal)) sum.update(chunk);
    return sum.digest("hex");
  },
};

type Tasks = typeof TASKS;
export type PackTaskName = keyof Tasks;

export type RunPackTask = <Name extends PackTaskName>(
  name: Name,
  input: Parameters<Tasks[Name]>[0],
  signal?: AbortSignal,
) => Promise<Awaited<ReturnType<Tasks[Name]>>>;

/** Runs a task on the caller's thread. */
export const runPackTask = ((name, input, signal = new AbortController().signal) =>
  TASKS[name](input as never, signal)) as RunPackTask;
