/** Where the chunks of an image go: a file (file-output.ts) or packs (pack-output.ts). */
import { AppError } from "../../domain/core.ts";

export interface ChunkOutput {
  /**
   * Stores consecutive chunks. The bytes must not change until the promise settles.
   * @param hashes one for each chunk; undefined for zeros that replace a stored chunk
   */
  write(first: number, bytes: Buffer, hashes: readonly (Buffer | undefined)[]): Promise<void>;
  /**
   * @param target filled with zeros
   * @param hashes those of the stored chunks, by index
   */
  read(target: Buffer, position: number, hashes: ReadonlyMap<number, Uint8Array>): Promise<void>;
  finish(sizeBytes: number): Promise<void>;
  /** @param isComplete false after a failure */
  close(isComplete: boolean): Promise<void>;
}

export const toWriteFailure = (error: unknown): Error =>
  (error as { code?: string }).code === "ENOSPC"
    ? new AppError("disk_space_low", "the disk is full while the image is written", {
        cause: error,
      })
    : new AppError("internal", "the image file cannot be written", { cause: error });
