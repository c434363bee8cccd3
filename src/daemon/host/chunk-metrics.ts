/** Prometheus metrics of the chunk store and the disk server. */
import { Counter, Gauge, type Registry } from "prom-client";
import type { ChunkStoreUsage, ImagePacks } from "../../domain/index.ts";

interface ChunkFigures extends ChunkStoreUsage {
  readonly evictedBytes: number;
  readonly waitingGuests: number;
  readonly restarts: number;
}

export interface ChunkMetrics {
  fetched(reason: string, bytes: number): void;
  watch(read: () => ChunkFigures): void;
  watchPacks(read: () => ImagePacks | undefined): void;
}

export function countChunks(registry: Registry, prefix: string): ChunkMetrics {
  const registers = [registry];
  let read: (() => ChunkFigures) | undefined;
  const gauge = (name: string, help: string, field: keyof ChunkFigures) =>
    new Gauge({
      name: `${prefix}${name}`,
      help,
      registers,
      collect() {
        this.set(read?.()[field] ?? 0);
      },
    });
  const counter = (name: string, help: string, field: keyof ChunkFigures) =>
    new Counter({
      name: `${prefix}${name}`,
      help,
      registers,
      collect() {
        this.reset();
        this.inc(read?.()[field] ?? 0);
      },
    });
  gauge("chunk_cache_bytes", "Space that the cached chunks of on-demand images take", "bytes");
  gauge("chunk_cache_limit_bytes", "The configured chunk_cache_size", "limitBytes");
  gauge("chunk_images", "Images that this node can start on demand", "images");
  gauge("chunk_waiting_guests", "Guests that have waited over 2 s for a chunk", "waitingGuests");
  counter("chunk_evicted_bytes_total", "Size of the chunks evicted from the cache", "evictedBytes");
  counter("disk_server_restarts_total", "Times the disk server ended while in use", "restarts");
  let readPacks: (() => ImagePacks | undefined) | undefined;
  const packGauge = (name: string, help: string, pick: (packs: ImagePacks) => number) =>
    new Gauge({
      name: `${prefix}image_packs_${name}`,
      help,
      registers,
      collect() {
        const packs = readPacks?.();
        this.set(packs === undefined ? 0 : pick(packs));
      },
    });
  packGauge("bytes", "Space that the packs of held images take", (packs) => packs.bytes);
  packGauge("unused_bytes", "Space in packs that no image needs", (packs) => packs.unused_bytes);
  packGauge(
    "unshared_bytes",
    "What the images in packs would take as whole files",
    (packs) => packs.unshared_bytes,
  );
  packGauge("images", "Images that this node holds in packs", (packs) => packs.images);
  packGauge(
    "dropped_images",
    "Pulled images that were dropped for space, and that this node does not hold",
    (packs) => packs.dropped_images ?? 0,
  );
  packGauge("collection_failing", "1 while unused chunks cannot be removed", (packs) =>
    Number(packs.problem !== undefined),
  );
  const fetched = new Counter({
    name: `${prefix}chunk_fetched_bytes_total`,
    help: "Chunks fetched into the cache, uncompressed, by reason: demand, prefetch or background",
    labelNames: ["reason"],
    registers,
  });
  return {
    fetched: (reason, bytes) => fetched.inc({ reason }, bytes),
    watch: (source) => void (read = source),
    watchPacks: (source) => void (readPacks = source),
  };
}
