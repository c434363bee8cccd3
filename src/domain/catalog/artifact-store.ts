/** The port of the artifact store, and of the hashing of files. */
import type { ChunkRoot, PackTicket } from "../base/chunk-layout.ts";
import type { ChunkManifest, CompactManifest } from "../base/chunk-manifest.ts";
import type { ArtifactRecord } from "../records/artifact-schema.ts";
import type { Bitfield } from "../cluster/swarm.ts";

export interface FileManifest {
  readonly manifest: ChunkManifest;
  /** `sha256:<hex>` of the encoded manifest. */
  readonly digest: string;
  /** With `macKey`: the AES-128-GMAC of each chunk and its hash, or zeros for a hole. */
  readonly macs?: Uint8Array | undefined;
}

/**
 * Computes the chunk manifest of a file, or of a part of it that begins at a chunk boundary. Reads
 * and hashes in another thread, because this one runs gossip.
 * @param options.chunkBytes a power of two, at most the default `CHUNK_SIZE_BYTES`
 * @param options.extents in ascending order; the rest is taken for zeros and not read
 * @throws Error when the file cannot be read, or the signal's reason
 */
export type ReadManifest = (
  path: string,
  options?: {
    start?: number;
    sizeBytes?: number;
    chunkBytes?: number;
    macKey?: Uint8Array | undefined;
    extents?: readonly Extent[] | undefined;
    signal?: AbortSignal;
  },
) => Promise<FileManifest>;

/** Computes the hashes that a manifest has for these chunks, in another thread. */
export type HashChunks = (bytes: Uint8Array, chunkBytes: number) => Promise<Uint8Array>;

/** A part of a file that is no hole. */
export interface Extent {
  readonly start: number;
  readonly end: number;
}

/** Stored beside an artifact's bytes, so that it survives the loss of the catalog. */
export interface ArtifactSidecar {
  readonly artifact: ArtifactRecord;
}

export interface StoredArtifact {
  readonly artifactId: string;
  readonly digest: string;
  readonly path: string;
  readonly sizeBytes: number;
  /** The chunks are in packs. No file is at `path`, which only a driver with `onDemand` takes. */
  readonly isPacked?: boolean;
}

/** Where another thread reads an image: a file, or the chunks of a manifest in a chunk store. */
export type RootfsLocation =
  { readonly path: string } | { readonly dir: string; readonly manifest: CompactManifest };

/** An image whose packages are wanted. */
export interface PackageQuery {
  readonly rootfs: RootfsLocation;
  /** An image with known packages, and the indexes of the chunks in which it differs. */
  readonly since?: { readonly rootfs: RootfsLocation; readonly changed: readonly number[] };
}

/** Where another thread writes chunks to packs, and who learns of them. */
export interface PackTarget {
  readonly ticket: PackTicket;
  /** @param entries as `PackWriter.takeEntries` returns them */
  readonly onEntries: (entries: Uint8Array) => void;
}

export interface HashedChunk {
  readonly hash: Uint8Array;
  readonly bytes: Uint8Array;
}

/** One piece of work that adds chunks. The collector leaves them until the session is closed. */
export interface PackSession {
  readonly ticket: PackTicket;
  /** Flushes the packs of a `PackWriter`'s entries, and makes their chunks part of the store. */
  add(entries: Uint8Array): Promise<void>;
  /** Adds verified chunks. Another thread writes those that the store lacks to a new pack. */
  put(chunks: readonly HashedChunk[]): Promise<void>;
  /**
   * Protects the manifest's chunks too.
   * @returns the indexes of the chunks that the store lacks
   */
  keep(manifest: ChunkManifest): Promise<number[]>;
  /** Call it when no thread writes with the ticket any more. May be called twice. */
  close(): void;
}

/** An artifact that stays readable until it is closed, even if it is removed. */
export interface ReadableArtifact {
  read(
    target: Uint8Array,
    offset: number,
    length: number,
    position: number,
  ): Promise<{ bytesRead: number }>;
  close(): Promise<void>;
}

export interface PackUsage {
  /** The space that the packs of held images take. */
  readonly bytes: number;
  /** The part of `bytes` that no image uses, and that a collection has not freed yet. */
  readonly unusedBytes: number;
  readonly images: number;
  /** Why nothing can be collected. */
  readonly problem?: string;
}

/** The part of the artifact store that keeps images as manifests, and their chunks once. */
export interface PackedArtifacts {
  /** The chunk store's folder; see `chunk-layout.ts`. */
  readonly dir: string;
  /** False unless this node's driver can read packed images. Other drivers need whole files. */
  readonly isEnabled: boolean;
  /**
   * Lets the store keep new images in packs.
   * @param isWanted decides about each artifact that is fetched from other nodes
   */
  enable(isWanted: (artifact: ArtifactRecord) => boolean): void;
  /** The digests of the packed images. */
  list(): string[];
  /**
   * The session's ticket lets its writer reuse the chunks that the store has.
   * @param options.isQuiet it adds nothing, so its end is no reason for a collection
   */
  begin(options?: { isQuiet?: boolean }): PackSession;
  /** Receives chunks that are no artifact. `onComplete` runs while they are still protected. */
  receive(
    digest: string,
    manifest: ChunkManifest,
    onComplete: () => Promise<void>,
  ): Promise<PartialArtifact<void>>;
  /** Reads verified chunks of any manifest. @throws AppError artifact_source_missing */
  readChunks(manifest: ChunkManifest, indexes: readonly number[]): Promise<Uint8Array[]>;
  /**
   * Like `ArtifactStore.publish`, for an image whose chunks an open session has added or keeps.
   * @throws AppError artifact_corrupt if chunks are missing
   */
  publish(
    manifest: ChunkManifest,
    sidecar: ArtifactSidecar,
    packages?: Uint8Array,
  ): Promise<StoredArtifact>;
  /** Adds files whose chunks stay although no image has them. `list` runs for each collection. */
  addRoots(list: (collection: { isThorough: boolean }) => Promise<readonly ChunkRoot[]>): void;
  /** @throws AppError artifact_source_missing */
  open(digest: string): Promise<ReadableArtifact>;
  /** Returns an entry for each chunk, for another thread. @throws AppError artifact_source_missing */
  readonly locate: (manifest: ChunkManifest, indexes: readonly number[]) => Uint8Array;
  /** The SHA-256 of the file that the image stands for, in hex. */
  sum(digest: string): Promise<string>;
  /**
   * Copies the chunks of a whole file into packs. The file stays until `dropFile`, because a VM may
   * be about to open it.
   * @throws AppError artifact_corrupt; errors of the disk
   */
  pack(digest: string, options: ConversionOptions): Promise<void>;
  /** Reports whether a packed image still has its whole file. */
  hasFile(digest: string): boolean;
  dropFile(digest: string): Promise<void>;
  /** Makes a packed image a whole file. @throws errors of the disk, also for a damaged chunk */
  unpack(digest: string, options: ConversionOptions): Promise<void>;
  /**
   * Removes the chunks that nothing uses, and measures what each image alone takes.
   * @param options.isThorough also rewrites packs of which little is unused
   * @param options.keepsUnfinished even then keeps what lets interrupted conversions continue
   * @returns the bytes that became free
   */
  collect(options?: {
    isThorough?: boolean;
    keepsUnfinished?: boolean;
    signal?: AbortSignal;
  }): Promise<number>;
  /** The size of the collected packs whose files stay until the running conversions have ended. */
  retiredBytes(): number;
  /** As of the last collection. */
  usage(): PackUsage;
  /** Calls the listener when chunks may have been added or have lost their last use. */
  onChange(listener: () => void): () => void;
}

export interface ConversionOptions {
  readonly signal?: AbortSignal;
  /** Reserves the space for what is written. */
  readonly reserve?: (bytes: number) => Promise<{ release(): void }>;
}

export interface VerifyOptions {
  readonly signal?: AbortSignal;
  readonly pace?: (bytes: number) => Promise<void>;
  /** Remembers what was found intact, so that one round reads the base of many images once. */
  readonly checked?: Set<string>;
  /** For a packed image: only looks its chunks up in the index. */
  readonly skipsReading?: boolean;
}

/**
 * An artifact that has only some of its chunks. Chunks confirmed by a checkpoint survive a crash,
 * and `close` keeps them for the next attempt.
 */
export interface PartialArtifact<Result = StoredArtifact> {
  readonly digest: string;
  readonly manifest: ChunkManifest;
  /** The unfinished file, with each chunk at its final offset; with `packs`, the chunk store. */
  readonly path: string;
  /** Present if the chunks go into packs. `locate` returns the entries of present chunks. */
  readonly packs?: PackTarget & { locate(indexes: readonly number[]): Uint8Array };
  /** The chunks that are present, holes included. Changes over time; do not modify it. */
  readonly have: Bitfield;
  /** @param bytes a verified chunk of the exact length */
  writeChunk(index: number, bytes: Uint8Array): Promise<void>;
  /** Marks a verified chunk as present after other code has written it to the file. */
  wrote(index: number): Promise<void>;
  /** @throws AppError artifact_source_missing for a missing chunk */
  readChunks(indexes: readonly number[]): Promise<readonly Uint8Array[]>;
  /** Flushes the bytes first, then the map of present chunks. */
  checkpoint(): Promise<void>;
  /**
   * Publishes it as a complete artifact. @throws AppError artifact_corrupt if chunks are missing
   */
  finish(): Promise<Result>;
  close(): Promise<void>;
}

export interface ArtifactStore {
  /** Absent on a host without a chunk store. */
  readonly packed?: PackedArtifacts;
  /** Gives a path in `work/`, on the store's filesystem, for a file to `publish` later. */
  scratchPath(name: string): string;
  /**
   * Makes a finished file visible under its digest, with manifest and sidecar: fsync, rename, fsync
   * of the folder. If the store already has these bytes, the scratch file is dropped.
   */
  publish(
    scratchPath: string,
    manifest: ChunkManifest,
    sidecar: ArtifactSidecar,
    packages?: Uint8Array,
  ): Promise<StoredArtifact>;
  /** The encoded list of packages that is kept beside the bytes and removed with them. */
  packages(digest: string): Promise<Uint8Array | undefined>;
  /** Does nothing if the bytes are not here. */
  keepPackages(digest: string, packages: Uint8Array): Promise<void>;
  /** Adds another artifact id to stored bytes, for artifacts with the same build key. */
  addSidecar(digest: string, sidecar: ArtifactSidecar): Promise<StoredArtifact>;
  /** Finds the artifact if it is packed, or its file is regular and has the recorded size. */
  find(artifactId: string): StoredArtifact | undefined;
  findDigest(digest: string): Omit<StoredArtifact, "artifactId" | "digest"> | undefined;
  /**
   * Space that stored bytes take, without holes. For a packed image it is the space that its removal
   * would free, as of the last collection, and unknown before that.
   */
  diskBytes(digest: string): number | undefined;
  manifest(digest: string): Promise<ChunkManifest>;
  /** @throws AppError artifact_source_missing */
  read(
    artifactId: string,
    range?: { start: number; end: number },
  ): Promise<AsyncIterable<Uint8Array>>;
  /**
   * Recomputes the hash of every chunk. @throws AppError artifact_corrupt naming the chunks,
   * artifact_source_missing
   */
  verify(digest: string, options?: VerifyOptions): Promise<void>;
  /** True after a failed `verify`, until the bytes are replaced or verified. */
  isSuspect(digest: string): boolean;
  /** Reads whole chunks of a stored artifact. @throws AppError artifact_source_missing */
  readChunks(digest: string, indexes: readonly number[]): Promise<readonly Uint8Array[]>;
  /**
   * Opens a partial artifact, or starts one. Hashes the chunks again that it claims to have. Open
   * it only once at a time per digest.
   */
  openPartial(artifact: ArtifactRecord, manifest: ChunkManifest): Promise<PartialArtifact>;
  /** The manifest stored with a partial artifact. */
  partialManifest(digest: string): Promise<ChunkManifest | undefined>;
  /** True while it is being fetched or served. */
  isPartialOpen(digest: string): boolean;
  /**
   * Removes the artifact id, and the bytes with their last id. While a snapshot is based on the
   * bytes, that id and the bytes stay.
   */
  remove(artifactId: string): Promise<void>;
  /** Artifacts found on disk at start, after half-published and scratch files were removed. */
  inventory(): readonly ArtifactSidecar[];
  /** Stored bytes that cannot be used now, because their disk does not return them. */
  unusable(): readonly { readonly digest: string; readonly reason: string }[];
  /** Checks whether unusable bytes can be read again, and whether others have added artifacts. */
  recheck(): Promise<void>;
}
