/** The port through which checkpoints are read from the disk and written to it. */
import type { FileManifest } from "./artifact-store.ts";

export interface WritableFile {
  write(start: number, bytes: Uint8Array): Promise<void>;
  close(): Promise<void>;
}

export interface CheckpointFiles {
  /**
   * Hashes the file, unless it is known not to have changed since an earlier call.
   * @param options.isConstant the file is never changed in place
   */
  manifest(
    path: string,
    options: { chunkBytes: number; isConstant: boolean; signal: AbortSignal },
  ): Promise<FileManifest>;
  /** @throws Error if the file ends earlier */
  read(path: string, start: number, length: number): Promise<Uint8Array>;
  /** Opens or creates a sparse file and its folder, and sets the file's size. */
  open(path: string, sizeBytes: number): Promise<WritableFile>;
  /** Makes the file and its name durable. */
  flush(path: string): Promise<void>;
  /** Flushes the file, and gives it the name `to` in one durable step. */
  replace(from: string, to: string): Promise<void>;
  /** Creates a hard link, or else a copy, and its folder. @returns false if `from` is missing */
  link(from: string, to: string): Promise<boolean>;
  /** Removes a file or a folder. Does nothing if it is gone. */
  remove(path: string): Promise<void>;
  /** Removes the folder's files that have had no other hard link for that long. */
  removeUnlinked(dir: string, ageMs: number): Promise<void>;
}
