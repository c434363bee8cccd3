/** The port through which checkpoints are read from the disk and written to it. */
import type { StoredFile } from "../base/content-store.ts";
import type { FileManifest, HashChunks } from "./artifact-store.ts";

export interface WritableFile {
  write(start: number, bytes: Uint8Array): Promise<void>;
  close(): Promise<void>;
}

export interface HashOptions {
  readonly signal: AbortSignal;
  /** Awaited each time that this many bytes of data have been read. */
  readonly pace?: (bytes: number) => unknown;
  /** Reads the file even if it has not changed since it was last hashed. */
  readonly isFresh?: boolean;
}

export interface CheckpointFiles {
  /**
   * Hashes the file, unless it is known not to have changed since an earlier call. A sealed layer
   * with the given digest is not read either: its own hashes say what it should contain.
   */
  manifest(
    file: Omit<StoredFile, "digest"> & { readonly digest?: string },
    options: HashOptions,
  ): Promise<FileManifest>;
  /** Reports whether the file's content has the digest. @throws Error if it cannot be read */
  verify(file: StoredFile, options: HashOptions): Promise<boolean>;
  /** Spares the hashing of a file that was just written from verified chunks. */
  noteIntact(path: string, content: FileManifest): Promise<void>;
  /** Returns a text that is equal for all links to a file. Undefined if the file is missing. */
  identify(path: string): Promise<string | undefined>;
  readonly hashChunks: HashChunks;
  /** Returns the ranges one after the other. @throws Error if the file ends earlier */
  read(path: string, ranges: readonly { start: number; length: number }[]): Promise<Uint8Array>;
  /** Creates a sparse file and its folder, or opens a file to repair it. Sets the file's size. */
  open(path: string, sizeBytes: number, mode: "create" | "repair"): Promise<WritableFile>;
  /** Makes the file and its name durable. */
  flush(path: string): Promise<void>;
  /** Flushes the file, and gives it the name `to` in one durable step. */
  replace(from: string, to: string): Promise<void>;
  /** Creates a hard link, or else a copy, and its folder. @returns false if `from` is missing */
  link(from: string, to: string): Promise<boolean>;
  /** Removes a file or a folder. Does nothing if it is gone. */
  remove(path: string): Promise<void>;
}
