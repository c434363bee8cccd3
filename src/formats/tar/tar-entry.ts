/**
 * Interface of the archive reader: one entry at a time, with extended headers and sparse maps
 * applied. Names are byte strings, as in rootfs-tree.ts, exactly as in the archive.
 */
import type { Dropped } from "./dropped.ts";

export type TarEntryKind =
  "file" | "directory" | "symlink" | "hardlink" | "chardev" | "blockdev" | "fifo";

export interface TarEntry {
  readonly kind: TarEntryKind;
  readonly name: string;
  /** Target of a symlink or hard link; empty for other entries. */
  readonly linkName: string;
  /** 12 bits. */
  readonly mode: number;
  readonly uid: number;
  readonly gid: number;
  readonly mtimeSeconds: number;
  readonly mtimeNanoseconds: number;
  /** Size of a file including holes; 0 for everything else. */
  readonly sizeBytes: number;
  readonly deviceMajor: number;
  readonly deviceMinor: number;
  readonly xattrs: ReadonlyMap<string, Uint8Array>;
}

/** Receives a file's bytes in order. The reader reuses the buffer after each call. */
export interface FileSink {
  write(bytes: Uint8Array): void;
  skip(bytes: number): void;
  end(): void;
}

export interface TarHandler {
  /** Receives what the reader leaves out. */
  readonly dropped: Dropped;
  /** Returns the receiver of a file's bytes. The result is ignored for other kinds. */
  entry(entry: TarEntry): FileSink | undefined;
}
