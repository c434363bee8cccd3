/**
 * The port of the chunk store: artifacts that a node uses without having their files. It keeps
 * their manifests, and a cache of chunks by hash that the swarm fills as guests read.
 */
import { AppError } from "../base/errors.ts";
import type { ArtifactRecord } from "../records/artifact-schema.ts";
import type { StoredArtifact } from "./artifact-store.ts";

export interface ChunkStoreUsage {
  /** Space that the cached chunks take. Equal chunks of all artifacts count once. */
  readonly bytes: number;
  readonly limitBytes: number;
  /** Number of prepared artifacts. */
  readonly images: number;
}

export interface ChunkStore {
  /**
   * Lets guests of this node use the artifact at once: checks its provenance, fetches its manifest
   * from a holder, and begins to prefetch the chunks of its first start. Cheap when it is prepared.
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
   * The share of a prepared artifact's chunks that are cached, from 0 to 1; estimated from a sample
   * for large artifacts. 0 for an artifact that is not prepared.
   */
  cachedShare(digest: string): Promise<number>;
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
  cachedShare: () => Promise.resolve(0),
  release: () => Promise.resolve(),
  usage: () => ({ bytes: 0, limitBytes: 0, images: 0 }),
  reclaim: () => Promise.resolve(0),
};
