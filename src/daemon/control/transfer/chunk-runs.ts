/** Groups chunks, so that neighbours share one read or write. */
import { chunkLength, type ChunkManifest } from "../../../domain/index.ts";
import { RESPONSE_BYTES } from "./transfer-rpc.ts";

/** A range of bytes, and the position of its first chunk in the list that was grouped. */
export interface ChunkRun {
  readonly start: number;
  readonly at: number;
  length: number;
}

/** @param follows a further condition for the chunk at a position to join the one before it */
export function toRuns(
  manifest: ChunkManifest,
  indexes: readonly number[],
  follows: (at: number) => boolean = () => true,
): ChunkRun[] {
  const runs: ChunkRun[] = [];
  for (const [at, index] of indexes.entries()) {
    const start = index * manifest.chunkSizeBytes;
    const length = chunkLength(manifest, index);
    const last = runs.at(-1);
    const isNext = last !== undefined && last.start + last.length === start;
    if (isNext && last.length < RESPONSE_BYTES && follows(at)) last.length += length;
    else runs.push({ start, at, length });
  }
  return runs;
}
