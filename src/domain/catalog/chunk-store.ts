/**
 * The port of the chunk store: artifacts that a node uses without having their files. It keeps
 * their manifests, and a cache of chunks by hash that the swarm fills as guests read.
 */
import type { ChunkManifest } from "../base/chunk-manifest.ts";
import { AppError } from "../base/errors.ts";
import type { StartList, StartListKey } from "../cluster/start-list.ts";
import type { ArtifactRecord } from "../records/artifact-schema.ts";
import type { PackTarget, StoredArtifact } from "./artifact-store.ts";

export interface ChunkStoreUsage {
  /** Space that the cached chunks take. Equal chunks of all artifacts count once. */
  readonly bytes: number;
  readonly limitBytes: number;
  /** Number of prepared artifacts. */
  readonly images: number;
}

export interface ChunkStore {
  /**
   * Lets guests of this node use the artifact at once: checks its provenance, and fetches its
   * manifest from a holder. Cheap when it is prepared.
   * It stays prepared across restarts, for as long as a snapshot or sandbox here is based on it.
   * The node does not become a holder.
   * @returns as `path` the place of the artifact's file, whether or not that exists: a driver with
   *   the capability `onDemand` takes it as `rootfsPath`
   * @throws AppError artifact_not_ready; fetch_failed when no holder was reachable for a minute;
   *   errors of the provenance; the signal's reason
   */
  prepare(artifact: ArtifactRecord, options: { signal: AbortSignal }): Promise<StoredArtifact>;
  isPrepared(digest: string): boolean;
  /**
   * Forgets the manifest now, unless a snapshot or sandbox here is based on it; otherwise that
   * happens an hour after its last use. The chunks stay until they are evicted.
   */
  release(digest: string): Promise<void>;
  usage(): ChunkStoreUsage;
  /** Evicts the least recently used chunks. @returns the bytes freed */
  reclaim(bytes: number): Promise<number>;
}

/** For a host without a chunk store. */
export const noChunkStore: ChunkStore = {
  prepare: () => Promise.reject(new AppError("driver_unsupported", "this node has no chunk store")),
  isPrepared: () => false,
  release: () => Promise.resolve(),
  usage: () => ({ bytes: 0, limitBytes: 0, images: 0 }),
  reclaim: () => Promise.resolve(0),
};

/** What a driver needs to serve prepared artifacts to guests. */
export interface ChunkSource {
  /** The chunk store's folder; see `chunk-layout.ts`. */
  readonly dir: string;
  /**
   * Brings chunks that a guest waits for into the cache, ahead of other transfers. Tries until the
   * signal aborts.
   * @param options.damaged those of the chunks whose cached bytes are wrong
   */
  supply(
    digest: string,
    indexes: readonly number[],
    options: { signal: AbortSignal; damaged?: readonly number[] },
  ): Promise<void>;
  /** Why chunks of the artifact do not arrive, if that is known. */
  problem(digest: string): string | undefined;
  /**
   * Reads all chunks that are no holes, in order and verified.
   * @throws AppError fetch_failed when none has arrived for a minute
   */
  readAll(digest: string, signal: AbortSignal): AsyncIterable<{ at: number; bytes: Uint8Array }>;
  /** Reports that a new guest has begun to read the artifact. */
  onGuest(digest: string): void;
}

/** The chunks that a guest has read since its start, in that order. */
export interface StartReads {
  readonly digest: string;
  /** The name of the folder that the driver was given for the guest's sandbox or snapshot. */
  readonly folder: string;
  readonly indexes: readonly number[];
}

/** Adds the chunks of one image to the cache, from this thread or another. */
export interface CacheWriter extends PackTarget {
  /** @param bytes a verified chunk */
  write(hash: Uint8Array, bytes: Uint8Array): void;
  /** Resolves when readers find all chunks that were written. @throws errors of the disk */
  settle(): Promise<void>;
}

/**
 * Chunks by `chunkName`. It finds those of held images too, but only the others count for the size
 * limit and are evicted.
 */
export interface ChunkCache {
  readonly dir: string;
  readonly bytes: number;
  readonly limitBytes: number;
  /** Since the start. */
  readonly evictedBytes: number;
  has(name: string): Promise<boolean>;
  /** Returns verified chunks, and undefined for those that are missing or damaged. */
  read(names: readonly string[]): Promise<(Uint8Array | undefined)[]>;
  /** Forgets the chunk if it is damaged, so that it is fetched again. @returns whether it was */
  dropDamaged(name: string): Promise<boolean>;
  openWriter(digest: string): CacheWriter;
  /** Makes room for chunks that are about to arrive. @returns the function that releases it */
  reserve(chunks: number): Promise<() => void>;
  /** Evicts the least recently used chunks. @returns the bytes freed */
  reclaim(bytes: number): Promise<number>;
  /** Evicts the chunks that were fetched for other images. The digest is blank if it is unknown. */
  keepOnly(isWanted: (digest: string) => boolean): Promise<void>;
}

/** An artifact whose manifest is on this node. */
export interface PreparedImage {
  readonly artifactId: string;
  readonly digest: string;
  readonly manifest: ChunkManifest;
}

/** What the chunk store keeps about artifacts. */
export interface ChunkImageStore {
  /** Lists the artifacts that have a manifest or a start list here. */
  list(): Promise<{ digest: string; isPrepared: boolean }[]>;
  /** Undefined when the manifest is missing or damaged. */
  read(digest: string): Promise<PreparedImage | undefined>;
  /** Resolves when the manifest is durable. */
  write(image: PreparedImage): Promise<void>;
  /** Undefined when the list is missing or damaged. */
  readStartList(key: StartListKey): Promise<StartList | undefined>;
  /** @returns whether the list has changed */
  updateStartList(key: StartListKey, change: (list?: StartList) => StartList): Promise<boolean>;
  /** Leaves the start lists. */
  removeManifest(digest: string): Promise<void>;
  remove(digest: string): Promise<void>;
}

/** Fetches chunks of one artifact from its holders into the cache. */
export interface ChunkFetcher {
  /**
   * Resolves when each of the chunks was in the cache. Tries until the fetcher is closed.
   * @param options.isUrgent a guest waits, or soon will: goes ahead of other transfers
   * @returns the number of chunks that this call has requested
   */
  fetch(indexes: readonly number[], options: { isUrgent: boolean }): Promise<number>;
  /** Why the latest attempt has failed. Undefined after a success. */
  problem(): string | undefined;
  close(): void;
}
