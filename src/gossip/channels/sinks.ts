/** Files that chunks are written to, after each is verified. Runs in the data channel thread. */
import { hash } from "node:crypto";
import { open, type FileHandle } from "node:fs/promises";
import { chunkCount, chunkHash, type ChunkManifest } from "../../domain/core.ts";
import type { ChunkFile, Outcome } from "./messages.ts";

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

export class Sink {
  readonly #file: FileHandle;
  readonly #manifest: ChunkManifest;
  readonly #writing = new Set<Promise<unknown>>();

  private constructor(file: FileHandle, manifest: ChunkManifest) {
    this.#file = file;
    this.#manifest = manifest;
  }

  static async open(path: string, manifest: ChunkManifest): Promise<Sink> {
    return new Sink(await open(path, "r+"), manifest);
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
    const writing = this.#write(chunk, index * this.#manifest.chunkSizeBytes);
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
    await this.#file.close();
  }

  async #write(bytes: Uint8Array, position: number): Promise<void> {
    for (let at = 0; at < bytes.length;) {
      const left = bytes.length - at;
      at += (await this.#file.write(bytes, at, left, position + at)).bytesWritten;
    }
  }
}
