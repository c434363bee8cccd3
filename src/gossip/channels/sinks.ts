/** Files that chunks are written to, after each is verified. Runs in the data channel thread. */
import { hash } from "node:crypto";
import { mkdir, open, rename, rm, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { threadId } from "node:worker_threads";
import {
  CHUNK_FOLDERS,
  chunkCount,
  chunkHash,
  chunkName,
  chunkPath,
  isNoFile,
  type ChunkManifest,
} from "../../domain/core.ts";
import type { ChunkFile, Outcome, SinkTarget } from "./messages.ts";

/** An error of this node's disk, not of a peer. */
export class DiskFault extends Error {}

const chunkLength = (file: { sizeBytes: number; chunkSizeBytes: number }, index: number): number =>
  Math.min(file.chunkSizeBytes, file.sizeBytes - index * file.chunkSizeBytes);

/** @throws RangeError when the file ends before a chunk does, and errors of the disk */
export async function readChunks(
  file: ChunkFile,
  indexes: readonly number[],
): Promise<Uint8Array[]> {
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

const FOLDER_OPTIONS = { recursive: true, mode: 0o750 };
let nextScratch = 0;

/** Writes each chunk to a file of its own. The daemon's thread has reserved the space. */
const createCacheWriter = (dir: string, manifest: ChunkManifest): Writer => ({
  async write(index, bytes) {
    const scratch = join(dir, CHUNK_FOLDERS.incoming, `${threadId}-${nextScratch++}`);
    const path = chunkPath(dir, chunkName(manifest, index));
    for (let isFirst = true; ; isFirst = false) {
      try {
        await writeFile(scratch, bytes, { mode: 0o640 });
        return await rename(scratch, path);
      } catch (error) {
        await rm(scratch, { force: true });
        if (!isFirst || !isNoFile(error)) throw error;
      }
      await Promise.all([scratch, path].map((one) => mkdir(dirname(one), FOLDER_OPTIONS)));
    }
  },
  close: () => Promise.resolve(),
});

export class Sink {
  readonly #writer: Writer;
  readonly #manifest: ChunkManifest;
  readonly #writing = new Set<Promise<unknown>>();

  private constructor(writer: Writer, manifest: ChunkManifest) {
    this.#writer = writer;
    this.#manifest = manifest;
  }

  static async open(
    path: string,
    manifest: ChunkManifest,
    target: SinkTarget = "file",
  ): Promise<Sink> {
    const writer =
      target === "file" ? await openFileWriter(path, manifest) : createCacheWriter(path, manifest);
    return new Sink(writer, manifest);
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
