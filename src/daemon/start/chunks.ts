/** The part of the composition root for disks on demand: the chunk store and the disk server. */
import {
  type ChunkCache,
  type ChunkImageStore,
  type ChunkStoreStatus,
} from "../../domain/index.ts";
import { ChunkImages, PackCache, type PackStore } from "../../storage/index.ts";
import { NodeChunkStore, type ChunkStoreDeps } from "../control/chunks/chunk-store.ts";
import { StartLists, type StartListDeps } from "../control/chunks/start-lists.ts";
import type { AllNodeDeps } from "../control/deps/node-deps.ts";
import { DiskServer } from "../../runtime/nbd/disk-server.ts";
import type { DaemonDeps } from "./deps.ts";
import { adoptSingleFiles } from "../../migrations/files/single-chunks.ts";

export interface OpenedChunkFiles {
  readonly cache: ChunkCache;
  readonly images: ChunkImageStore;
  /** The digests that earlier runs have prepared. */
  readonly prepared: readonly string[];
}

export interface Chunks {
  readonly chunks: NodeChunkStore;
  readonly startLists: StartLists;
  readonly disks: DiskServer;
  /** Undefined while the node has never used the store. */
  readonly status: () => ChunkStoreStatus | undefined;
}

/** Creates no folder: that waits for the first chunk. */
export async function openChunkFiles(
  { config, log }: DaemonDeps,
  packs: PackStore,
  opened: (() => Promise<void>)[],
): Promise<OpenedChunkFiles> {
  const cache = new PackCache(packs, config.chunk_cache_bytes);
  const closing = new AbortController();
  // The start does not wait for this; users of the cache wait for `load`.
  const loading = cache
    .load()
    .then(() => adoptSingleFiles(cache, closing.signal))
    .catch((err: unknown) => {
      if (!closing.signal.aborted) log.error("the chunk cache cannot be read", { err });
    });
  opened.push(() => {
    closing.abort();
    return loading;
  });
  const images = new ChunkImages(packs.dir);
  const found = await images.list().catch((err: unknown) => {
    log.error("the manifests of the chunk store cannot be read", { err });
    return [];
  });
  const prepared = found.filter(({ isPrepared }) => isPrepared).map(({ digest }) => digest);
  return { cache, images, prepared };
}

export function createChunks(
  node: DaemonDeps & AllNodeDeps,
  parts: Omit<ChunkStoreDeps, keyof AllNodeDeps | "onFetched" | "onPrepare"> &
    Pick<StartListDeps, "swarm" | "bucketLists">,
  opened: (() => Promise<void>)[],
): Chunks {
  const { version, clock, metrics, queues, records, store } = node;
  const { cache, images, prepared, swarm, pins, space } = parts;
  const { provenances, describeDamage, bucketLists } = parts;
  const log = node.log.child({ module: "chunks" });
  const chunks: NodeChunkStore = new NodeChunkStore({
    log,
    clock,
    records,
    store,
    cache,
    images,
    prepared,
    swarm,
    pins,
    space,
    provenances,
    describeDamage,
    onFetched: (reason, bytes) => metrics.chunks.fetched(reason, bytes),
    onPrepare: () => disks.warm(),
  });
  const startLists = new StartLists({
    log,
    clock,
    queues,
    records,
    store,
    images,
    swarm,
    bucketLists,
    chunks,
  });
  const disks = new DiskServer({
    source: chunks,
    onStartReads: (reads) => void startLists.record(reads),
    version,
    clock,
    log,
    queues,
  });
  disks.start();
  opened.push(async () => {
    await disks.close();
    chunks.close();
    await startLists.stop();
  });
  metrics.chunks.watch(() => ({
    ...chunks.usage(),
    ...disks.status(),
    evictedBytes: cache.evictedBytes,
  }));
  const status = () => {
    const { bytes, limitBytes: limit_bytes, images } = chunks.usage();
    const { waitingGuests: waiting_guests, problem } = disks.status();
    if (bytes + images === 0) return undefined;
    return { bytes, limit_bytes, images, waiting_guests, ...(problem && { problem }) };
  };
  return { chunks, startLists, disks, status };
}
