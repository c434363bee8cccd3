/** Groups chunks, so that neighbours share one read or write. */
import { chunkLength, type ChunkManifest } from "../../../domain/index.ts";

export interface ChunkRun {
  readonly start: number;
  length: number;
}

export function toRuns(manifest: ChunkManifest, indexes: readonly number[]): ChunkRun[] {
  const runs: ChunkRun[] = [];
  for (const index of indexes) {
    const start = index * manifest.chunkSizeBytes;
    const length = chunkLength(manifest, index);
    const last = runs.at(-1);
    if (last !== undefined && last.start + last.length === start) last.length += length;
    else runs.push({ start, length });
  }
  return runs;
}
