/** A node of a `SwarmNet` with a real chunk store. */
import { randomBytes } from "node:crypto";
import { join } from "node:path";
import { NodeChunkStore, type FetchReason } from "../../src/daemon/control/chunks/chunk-store.ts";
import { CHUNK_SIZE_BYTES, type ArtifactRecord } from "../../src/domain/index.ts";
import { ChunkImages, PackCache, PackStore } from "../../src/storage/index.ts";
import { listStoredChunks } from "./packs.ts";
import { recordedLog } from "./storage.ts";
import type { SwarmNet, SwarmNode } from "./swarm.ts";
import { indexLists } from "./records.ts";

export const MIB = 1024 * 1024;

export interface ChunkNode extends SwarmNode {
  readonly chunks: NodeChunkStore;
  readonly cache: PackCache;
  readonly images: ChunkImages;
  /** Number of chunks by the reason for which they were fetched. */
  readonly fetched: Record<FetchReason, number>;
  /** Digests that a snapshot or sandbox is based on. */
  readonly pinned: Set<string>;
  /** The records that the node knows. */
  readonly artifacts: ArtifactRecord[];
  /** Names of the cached chunks. */
  files(): string[];
}

type Options = NonNullable<Parameters<SwarmNet["open"]>[1]> & { readonly limitBytes?: number };

/** Opens the node, also a second time over its earlier files. */
export async function openChunkNode(
  net: SwarmNet,
  id: string,
  { limitBytes = 1024 * MIB, ...options }: Options = {},
): Promise<ChunkNode> {
  const dir = join(net.root, id, "artifacts/chunks");
  const packs = new PackStore({ dir, log: recordedLog() });
  const cache = new PackCache(packs, limitBytes);
  await cache.load();
  const images = new ChunkImages(dir);
  const node = await net.open(id, { ...options, packs, chunks: { cache, images } });
  const fetched = { demand: 0, prefetch: 0, background: 0 };
  const pinned = new Set<string>();
  const artifacts: ArtifactRecord[] = [];
  const chunks = new NodeChunkStore({
    ...node,
    cache,
    images,
    prepared: (await images.list()).filter((one) => one.isPrepared).map((one) => one.digest),
    records: { index: indexLists(() => artifacts) },
    pins: {
      refresh: () => Promise.resolve(),
      whyBytes: (digest) => (pinned.has(digest) ? "a sandbox uses it" : undefined),
    },
    space: { reserve: async () => ({ wrote: () => undefined, release: () => undefined }) },
    provenances: { assertValid: () => Promise.resolve() },
    onPrepare: () => undefined,
    onFetched: (reason, bytes) => (fetched[reason] += bytes / CHUNK_SIZE_BYTES),
    clock: net.clock,
  });
  const kill = node.kill.bind(node);
  const files = () => listStoredChunks(dir, "cache").map(({ name }) => name);
  return Object.assign(node, {
    chunks,
    cache,
    images,
    fetched,
    pinned,
    artifacts,
    files,
    kill: () => {
      chunks.close();
      return kill();
    },
  });
}

export const randomChunks = (count: number): Buffer => randomBytes(count * CHUNK_SIZE_BYTES);

/** The numbers from `start` up to, but without, `end`. */
export const range = (start: number, end: number): number[] =>
  Array.from({ length: end - start }, (_, n) => start + n);
