/** The port of the artifact store, and of the hashing of files. */
import type { ChunkManifest } from "../base/chunk-manifest.ts";
import type { ArtifactRecord } from "../records/artifact-schema.ts";
import type { Bitfield } from "../cluster/swarm.ts";

export interface FileManifest {
  readonly manifest: ChunkManifest;
  /** `sha256:<hex>` of the encoded manifest. */
  readonly digest: string;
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
}

/**
 * An artifact that has only some of its chunks. Chunks confirmed by a checkpoint survive a crash,
 * and `close` keeps them for the next attempt.
 */
export interface PartialArtifact {
  readonly digest: string;
  readonly manifest: ChunkManifest;
  /** The unfinished file, with each chunk at its final offset. */
  readonly path: string;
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
  finish(): Promise<StoredArtifact>;
  close(): Promise<void>;
}

export interface ArtifactStore {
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
  /** Finds the artifact if its file exists, is regular and has the recorded size. */
  find(artifactId: string): StoredArtifact | undefined;
  findDigest(digest: string): { path: string; sizeBytes: number } | undefined;
  /** Space that stored bytes take, without holes, as measured when they were stored or found. */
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
  verify(
    digest: string,
    options?: { signal?: AbortSignal; pace?: (bytes: number) => Promise<void> },
  ): Promise<void>;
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
