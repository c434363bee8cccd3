/**
 * Interfaces to the outside. The domain declares what it needs; storage and daemon implement it,
 * and `daemon/start/daemon.ts` connects them.
 */
import type { ChunkManifest } from "../base/chunk-manifest.ts";
import type { Entry, EntryKind } from "./entry.ts";
import type { PackageList } from "../image/packages.ts";
import type { GuestStart } from "../guest/runtime-driver.ts";
import type { ArtifactRecord } from "../records/schema.ts";
import type { Bitfield } from "../cluster/swarm.ts";

/* ---- effects -------------------------------------------------------------------------------- */

export interface Clock {
  /** Wall clock in milliseconds since the epoch. Only for display and for stored timestamps. */
  now(): number;
  /** Monotonic milliseconds, for durations and deadlines. */
  monotonic(): number;
  /** Resolves after `ms`; rejects with the signal's reason when it aborts. */
  sleep(ms: number, options?: { signal?: AbortSignal }): Promise<void>;
  /** Calls back once after `ms`, without keeping the process alive. */
  after(ms: number, callback: () => void): { cancel(): void };
}

export interface Random {
  bytes(length: number): Uint8Array;
  /** RFC 9562 version 4. */
  uuid(): string;
}

/** File operations within the daemon's own folders. */
export interface Folders {
  /** Lists the names in a folder; none when it does not exist. */
  names(dir: string): Promise<readonly string[]>;
  /** Removes a file, or a folder with its contents. Does nothing if it is gone. */
  remove(path: string): Promise<void>;
  /** Hard-links a file, or copies it where that is impossible. */
  link(from: string, to: string): Promise<void>;
  /** Undefined when the file does not exist. @throws when it cannot be read now */
  read(path: string): Promise<string | undefined>;
  /** Writes a file atomically, and resolves when it is durable. The folder must exist. */
  write(path: string, text: string): Promise<void>;
}

export type LogFields = Record<string, unknown>;

export interface Log {
  debug(message: string, fields?: LogFields): void;
  info(message: string, fields?: LogFields): void;
  warn(message: string, fields?: LogFields): void;
  error(message: string, fields?: LogFields): void;
  child(fields: LogFields): Log;
}

/* ---- image sources -------------------------------------------------------------------------- */

/** Registry credentials are used and then dropped: never stored, never logged. */
export interface RegistryCredentials {
  readonly username: string;
  readonly password: string;
}

export interface Platform {
  readonly os: "linux";
  /** OCI architecture: amd64, arm64, … */
  readonly architecture: string;
  readonly variant?: string;
}

export interface LayerDescriptor {
  /** `sha256:<hex>` of the blob as stored (compressed); blank if the source does not name it. */
  readonly digest: string;
  readonly sizeBytes: number;
  readonly mediaType: string;
  readonly compression: "gzip" | "zstd" | "xz" | "bzip2" | "none";
  /** `sha256:<hex>` of the uncompressed tar, from the image config. */
  readonly diffId: string;
}

/** The parts of the OCI image config that are kept. */
export interface ImageConfig {
  readonly architecture: string;
  readonly os: string;
  readonly entrypoint: readonly string[];
  readonly cmd: readonly string[];
  readonly env: readonly string[];
  readonly working_dir: string;
  readonly user: string;
  readonly exposed_ports: readonly string[];
  readonly labels: Readonly<Record<string, string>>;
  /** Only in images that a build has made. */
  readonly start?: GuestStart;
}

/** An image whose manifest and config have been fetched and verified; its layers can be opened. */
export interface ResolvedImage {
  /** The bare digest of the platform's manifest, `sha256:<hex>`, for every kind of source. */
  readonly digest: string;
  /** Digest of the index that the reference names, if it names one. */
  readonly indexDigest?: string;
  /** The reference for display: normalised, without credentials. */
  readonly reference: string;
  readonly config: ImageConfig;
  /** Lowest first. */
  readonly layers: readonly LayerDescriptor[];
  /**
   * Streams the blob of layer `index` as stored. Checks its length (`image_digest_mismatch`), but
   * leaves the digest to the reader, because a build computes it in its own thread. Layers can be
   * opened in parallel.
   */
  openLayer(
    index: number,
    options?: { signal?: AbortSignal; onBytes?: (bytes: number) => void },
  ): AsyncIterable<Uint8Array>;
  /** Releases scratch files and connections; may be called twice. */
  close(): Promise<void>;
}

export interface ImageSource {
  /**
   * @param reference `host/name:tag`, `…@sha256:…`, `oci:DIR[:tag]`, `oci-archive:FILE`,
   * `docker-archive:FILE`.
   * @throws AppError invalid_image_reference, image_not_found, image_platform_missing,
   *   registry_unauthorized, registry_unavailable, image_digest_mismatch, image_refused,
   *   image_not_allowed, image_digest_required, image_unsigned, image_signature_invalid
   */
  resolve(
    reference: string,
    options: {
      platform: Platform;
      credentials?: RegistryCredentials;
      /** The job's own folder for files that must be on disk. `close` empties it. */
      scratchDir: string;
      signal?: AbortSignal;
      /** Digest of an index that lists the image. Its signature counts for the image too. */
      listedBy?: string;
    },
  ): Promise<ResolvedImage>;
}

/* ---- image to ext4 -------------------------------------------------------------------------- */

/** Files to add to the image's root filesystem. */
export interface BakeInputs {
  /** PEM of the CubeEgress root CA; absent when it is not requested. */
  readonly caPem?: Uint8Array;
  /** The in-guest agent for /usr/local/bin/envd; absent when it is not requested. */
  readonly envd?: Uint8Array;
}

export interface BakeResult {
  readonly ca_baked: boolean;
  readonly ca_seeded: boolean;
  readonly ca_targets_written: number;
  readonly envd_installed: boolean;
}

export interface RootfsBuildOptions {
  /** Bytes that a guest can write. 256 MiB by default. */
  readonly freeBytes?: number;
  readonly bake?: BakeInputs;
}

export interface RootfsBuildProgress {
  /** Compressed bytes read so far and in total; finished layers and their total. */
  readonly downloadedBytes: number;
  readonly totalBytes: number;
  readonly completedLayers: number;
  readonly totalLayers: number;
  /** Entries and bytes written to the filesystem so far. */
  readonly entries: number;
  readonly writtenBytes: number;
  /** The job's phase that the work has reached. */
  readonly phase: "PULLING" | "UNPACKING" | "BUILDING_EXT4";
}

export interface RootfsBuildResult {
  /** `sha256:<hex>` of the encoded chunk manifest. */
  readonly digest: string;
  readonly manifest: ChunkManifest;
  readonly sizeBytes: number;
  /** Bytes of regular files in the image. */
  readonly dataBytes: number;
  readonly entries: number;
  readonly bake: BakeResult;
  /** A line for each kind of thing that the image has and the filesystem does not. */
  readonly notes: readonly string[];
  readonly packages?: PackageList;
  readonly timings: Readonly<Record<string, number>>;
}

export interface RootfsBuilder {
  /**
   * Streams the layers into a new ext4 file at `outputPath`, and flushes it if `sync` is set.
   * Removes the file on failure.
   * @throws AppError image_refused, image_digest_mismatch, image_too_large, disk_space_low,
   * ca_invalid
   */
  build(
    image: ResolvedImage,
    outputPath: string,
    options: RootfsBuildOptions & {
      sync: boolean;
      signal?: AbortSignal;
      onProgress?: (progress: RootfsBuildProgress) => void;
    },
  ): Promise<RootfsBuildResult>;
}

/* ---- catalog (storage) ----------------------------------------------------------------------- */

/** A write to a local table, whose rows never leave this node. */
export interface LocalWrite {
  readonly table: LocalTableName;
  readonly key: string;
  /** Absent to delete the row. */
  readonly value?: unknown;
}

export type LocalTableName =
  /** template id → DriverSnapshot: where this node keeps a template's VM snapshot. */
  | "driver-snapshot"
  /** sandbox id → SandboxInfo and its folder. */
  | "sandbox"
  /** job id / zero-padded sequence → JobLogLine. */
  | "job-log"
  /** idempotency key → stored answer */
  | "idempotency"
  /** zero-padded sequence → audit row. */
  | "audit"
  /** single values: node incarnation, result of the KVM trial, … */
  | "setting"
  /** kind NUL id → this voter's promised and accepted values; "@voters" → its configuration */
  | "register"
  /** peer id → position up to which this node has read that peer's change feed */
  | "checkpoint"
  /** zero-padded number → RuntimeRef. */
  | "runtime-ref";

export interface LocalTable {
  get(key: string): Promise<unknown>;
  put(key: string, value: unknown): Promise<void>;
  delete(key: string): Promise<void>;
  /** Rows whose key starts with `prefix`, in key order, beginning after `after`. */
  range(options?: {
    prefix?: string;
    after?: string;
    limit?: number;
    reverse?: boolean;
    /** May be offered a row's unchecked JSON text. A row that it takes (true) is not returned. */
    take?: (json: string) => boolean;
  }): AsyncIterable<readonly [key: string, value: unknown]>;
}

/** A stored row that cannot be read. It is kept, and counts as an existing record of its id. */
export interface SetAside {
  /** Kind of the entry, or the local table; `unknown` when the key cannot be read either. */
  readonly kind: string;
  readonly id: string;
  /** Entries only. */
  readonly owner?: string;
  readonly reason: string;
  readonly since: string;
  /** The raw row as text, so that parts of it may still be recovered. */
  readonly text: string;
}

export interface CatalogHealth {
  readonly writable: boolean;
  /** Blank when writable. */
  readonly reason: string;
  readonly entries: number;
}

/**
 * The node's copy of all replicated entries, held in memory and durable in LevelDB, and its local
 * tables. Reads are synchronous. Callers must not change the values they get.
 */
export interface Catalog {
  get<K extends EntryKind>(owner: string, kind: K, id: string): Entry<K> | undefined;
  /**
   * Live entries (no tombstones) of a kind, ordered by id, then by owner. Begins behind the id
   * `after`, so that a later page costs no more than the first.
   */
  list<K extends EntryKind>(
    kind: K,
    options?: { id?: string; owner?: string; after?: string },
  ): Iterable<Entry<K>>;
  /**
   * Applies entries that supersede the current ones, and local writes, in one durable batch.
   * Parallel calls share a sync. Returns the entries that were applied; subscribers hear of them
   * after the sync. With `sync: false`, as for progress facts, the batch is not flushed.
   * @throws AppError catalog_degraded when the disk refuses, catalog_unavailable after close
   */
  merge(
    entries: readonly Entry[],
    options?: { local?: readonly LocalWrite[]; sync?: boolean },
  ): Promise<readonly Entry[]>;
  /**
   * Removes entries without a tombstone, and tombstones themselves, once no node spreads them any
   * more. An entry given with a version is kept if it has a different one by then.
   * @throws as merge
   */
  purge(
    entries: readonly {
      readonly owner: string;
      readonly kind: EntryKind;
      readonly id: string;
      readonly version?: number;
    }[],
    options?: { local?: readonly LocalWrite[] },
  ): Promise<void>;
  /** Up to `limit` tombstones with a local sequence of at most `sequence`. */
  tombstones(sequence: number, limit: number): Promise<Entry[]>;
  subscribe(listener: (entry: Entry) => void): () => void;
  /** Changes after the local sequence `since`, only the latest of each entry, oldest first. */
  changes(since: number, limit: number): Promise<readonly { sequence: number; entry: Entry }[]>;
  /** The local sequence of the newest change. */
  sequence(): number;
  /** Order-independent hash of (owner, kind, id, version) of all live entries, hex. */
  stateHash(): string;
  table(name: LocalTableName): LocalTable;
  /**
   * Finds an unreadable row of that id that no readable one has replaced. When a record is missing,
   * check this before removing anything that the unreadable row may describe.
   */
  setAside(kind: EntryKind | LocalTableName, id: string): SetAside | undefined;
  /** All unreadable rows. */
  allSetAside(): readonly SetAside[];
  /**
   * Deletes the unreadable rows of that id for good. For a record this leaves a tombstone.
   * @returns false when there are none
   * @throws as merge
   */
  dropSetAside(kind: string, id: string): Promise<boolean>;
  health(): CatalogHealth;
  close(): Promise<void>;
}

/* ---- hashing of files (daemon) --------------------------------------------------------------- */

export interface FileManifest {
  readonly manifest: ChunkManifest;
  /** `sha256:<hex>` of the encoded manifest. */
  readonly digest: string;
}

/**
 * Computes the chunk manifest of a file, or of a part of it that begins at a chunk boundary. Reads
 * and hashes in another thread, because this one runs gossip.
 * @throws Error when the file cannot be read, or the signal's reason
 */
export type ReadManifest = (
  path: string,
  options?: { start?: number; sizeBytes?: number; signal?: AbortSignal },
) => Promise<FileManifest>;

/* ---- artifact store (storage) ---------------------------------------------------------------- */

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
  /** Digests of all partial artifacts on disk. */
  partials(): Promise<readonly string[]>;
  /** True while it is being fetched or served. */
  isPartialOpen(digest: string): boolean;
  /** Does nothing if it is gone. */
  discardPartial(digest: string): Promise<void>;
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
  lookAgain(): Promise<void>;
}
