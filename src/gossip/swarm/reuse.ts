/**
 * Reuses chunks that this node already has. The chunk store finds its chunks by their hash. Whole
 * files have no index, so their manifests are searched, and only for another whole file.
 */
import { hash } from "node:crypto";
import {
  CHUNK_HASH_BYTES,
  chunkCount,
  chunkHash,
  chunkLength,
  chunkName,
  errorText,
  slices,
  type ChunkCache,
  type ChunkManifest,
  type Log,
  type PartialArtifact,
} from "../../domain/index.ts";
import type { ChunkSink } from "../channels/data-channels.ts";
import type { SwarmStore } from "./store.ts";

/**
 * Searches at most this many whole files, newest first, because each one costs reading its manifest.
 */
const ARTIFACTS_MAX = 256;
const BATCH_CHUNKS = 16;

/** A verified chunk, or "written" when the file already has it. */
export type Chunk = Uint8Array | "written";

export const hashKey = (manifest: ChunkManifest, index: number): string =>
  String.fromCharCode(...chunkHash(manifest, index));

/** The first three bytes of a chunk's hash, which takes no allocation. */
function hashPrefix({ hashes }: ChunkManifest, index: number): number {
  const at = index * CHUNK_HASH_BYTES;
  return ((hashes[at] ?? 0) << 16) | ((hashes[at + 1] ?? 0) << 8) | (hashes[at + 2] ?? 0);
}

/** Maps each hash to the missing chunks that have it: several may be equal. */
export function lackingByHash(partial: PartialArtifact<unknown>): Map<string, number[]> {
  const lacking = new Map<string, number[]>();
  for (let i = 0; i < partial.have.length; i++) {
    if (partial.have.has(i)) continue;
    const key = hashKey(partial.manifest, i);
    const same = lacking.get(key);
    if (same === undefined) lacking.set(key, [i]);
    else same.push(i);
  }
  return lacking;
}

interface ReuseOptions {
  readonly store: SwarmStore;
  readonly cache?: ChunkCache | undefined;
  readonly partial: PartialArtifact<unknown>;
  readonly lacking: Map<string, number[]>;
  readonly put: (index: number, chunk: Chunk) => Promise<void>;
  /** Copies and verifies chunks itself. Absent: it is done here. */
  readonly sink: ChunkSink | undefined;
  readonly signal: AbortSignal;
  readonly log: Log;
}

/**
 * Copies the chunks that are found, after verifying each; `lacking` shrinks accordingly. Unreadable
 * chunks are left for the network. Only the hashes of this one artifact are kept in memory.
 */
export async function reuseChunks(options: ReuseOptions): Promise<void> {
  if (options.partial.packs === undefined) await copyFromFiles(options);
  await copyFromChunkStore(options);
}

async function copyFromFiles(options: ReuseOptions): Promise<void> {
  const { store, partial, lacking, signal, log } = options;
  const digests = store
    .inventory()
    .map(({ artifact }) => artifact)
    .sort((a, b) => (a.updated_at < b.updated_at ? 1 : -1))
    .map(({ digest }) => digest);
  // A damaged copy of the same bytes is the best source for its intact chunks.
  let searched = 0;
  for (const digest of new Set([partial.digest, ...digests])) {
    if (lacking.size === 0 || searched === ARTIFACTS_MAX) return;
    const found = store.findDigest(digest);
    if (found === undefined || found.isPacked === true) continue;
    searched++;
    signal.throwIfAborted();
    try {
      await copyFrom(options, digest, await store.manifest(digest));
    } catch (error) {
      signal.throwIfAborted();
      log.debug("an artifact cannot be used for its chunks", { digest, reason: errorText(error) });
    }
  }
}

async function copyFromChunkStore({ cache, partial, lacking, put, signal }: ReuseOptions) {
  // A packed image has the kept chunks already.
  if (cache === undefined || (cache.bytes === 0 && partial.packs !== undefined)) return;
  const { manifest } = partial;
  const wanted = [...lacking.values()].flatMap((same) => same.slice(0, 1));
  for (const some of slices(wanted, BATCH_CHUNKS)) {
    signal.throwIfAborted();
    const chunks = await cache.read(some.map((index) => chunkName(manifest, index)));
    for (const [n, index] of some.entries()) {
      const chunk = chunks[n];
      if (chunk !== undefined) await put(index, chunk);
    }
  }
}

async function copyFrom(
  options: ReuseOptions,
  digest: string,
  other: ChunkManifest,
): Promise<void> {
  const { store, partial, lacking, put, sink, signal } = options;
  if (other.chunkSizeBytes !== partial.manifest.chunkSizeBytes) return;
  const found: { from: number; to: number[] }[] = [];
  const seen = new Set<string>();
  // A key for each chunk of a large sparse image would stall the thread for most of a second.
  const prefixes = new Set<number>();
  for (const [index = 0] of lacking.values()) prefixes.add(hashPrefix(partial.manifest, index));
  for (let i = 0; i < chunkCount(other); i++) {
    if (!prefixes.has(hashPrefix(other, i))) continue;
    const key = hashKey(other, i);
    const to = lacking.get(key);
    if (to === undefined || seen.has(key)) continue;
    seen.add(key);
    found.push({ from: i, to: [...to] });
  }
  for (let at = 0; at < found.length; at += BATCH_CHUNKS) {
    signal.throwIfAborted();
    const batch = found.slice(at, at + BATCH_CHUNKS);
    const file = store.findDigest(digest);
    if (sink !== undefined && file !== undefined) {
      const { chunkSizeBytes } = other;
      const pairs = batch.map(({ from, to }) => [from, to[0] ?? 0] as const);
      const outcomes = await sink.copy({ ...file, chunkSizeBytes }, pairs);
      for (const [n, [, to]] of pairs.entries())
        if (outcomes[n] === "written") await put(to, "written");
      continue;
    }
    const chunks = await store.readChunks(
      digest,
      batch.map(({ from }) => from),
    );
    for (const [n, chunk] of chunks.entries()) {
      const first = batch[n]?.to[0];
      if (first === undefined || chunk.length !== chunkLength(partial.manifest, first)) continue;
      if (!matchesHash(partial.manifest, first, chunk)) continue;
      await put(first, chunk);
    }
  }
}

export const matchesHash = (manifest: ChunkManifest, index: number, chunk: Uint8Array): boolean =>
  hash("sha256", chunk, "buffer").equals(chunkHash(manifest, index));
