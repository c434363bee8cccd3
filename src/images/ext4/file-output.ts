/** Writes an image's chunks to a sparse file. */
import { read as readCallback, readSync, write as writeCallback } from "node:fs";
import { open, rm, type FileHandle } from "node:fs/promises";
import { CHUNK_SIZE_BYTES } from "../../domain/core.ts";
import type { ChunkOutput } from "./chunk-output.ts";

/** Reads up to this size don't leave the thread. */
const SMALL_BYTES = 16 * 1024;

export class FileOutput implements ChunkOutput {
  readonly #path: string;
  readonly #file: FileHandle;
  readonly #sync: boolean;

  private constructor(path: string, file: FileHandle, sync: boolean) {
    this.#path = path;
    this.#file = file;
    this.#sync = sync;
  }

  static async create(path: string, sync: boolean): Promise<FileOutput> {
    return new FileOutput(path, await open(path, "wx+", 0o600), sync);
  }

  /**
   * Uses the callback API, because FileHandle's promises cost several microtasks and an object per
   * call.
   */
  write(first: number, bytes: Buffer): Promise<void> {
    const { length } = bytes;
    const position = first * CHUNK_SIZE_BYTES;
    return new Promise((resolve, reject) => {
      const next = (done: number) => {
        if (done === length) return resolve();
        writeCallback(this.#file.fd, bytes, done, length - done, position + done, (error, count) =>
          error === null ? next(done + count) : reject(error),
        );
      };
      next(0);
    });
  }

  read(bytes: Buffer, position: number): Promise<void> {
    if (bytes.length <= SMALL_BYTES) {
      // The bytes were just written, so they are in memory, and a turn of the thread pool takes
      // longer.
      for (let done = 0, n = 1; n > 0 && done < bytes.length; done += n) {
        n = readSync(this.#file.fd, bytes, done, bytes.length - done, position + done);
      }
      return Promise.resolve();
    }
    return new Promise((resolve, reject) => {
      const next = (done: number) =>
        readCallback(
          this.#file.fd,
          bytes,
          done,
          bytes.length - done,
          position + done,
          (error, n) => {
            if (error !== null) reject(error);
            else if (n === 0 || done + n === bytes.length) resolve();
            else next(done + n);
          },
        );
      next(0);
    });
  }

  async finish(sizeBytes: number): Promise<void> {
    await this.#file.truncate(sizeBytes);
    if (this.#sync) await this.#file.datasync();
  }

  async close(isComplete: boolean): Promise<void> {
    await this.#file.close();
    if (!isComplete) await rm(this.#path, { force: true });
  }
}
