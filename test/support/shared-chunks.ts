import { chunkCount, chunkHash, isHole, type ChunkManifest } from "../../src/domain/index.ts";

/** Share of the non-hole chunks of `next` whose content occurs anywhere in `previous`, 0 to 1. */
export function sharedChunkRatio(previous: ChunkManifest, next: ChunkManifest): number {
  const key = (manifest: ChunkManifest, index: number) =>
    String.fromCharCode(...chunkHash(manifest, index));
  const known = new Set<string>();
  for (let i = 0; i < chunkCount(previous); i++) known.add(key(previous, i));
  let total = 0;
  let shared = 0;
  for (let i = 0; i < chunkCount(next); i++) {
    if (isHole(next, i)) continue;
    total++;
    if (known.has(key(next, i))) shared++;
  }
  return total === 0 ? 1 : shared / total;
}
