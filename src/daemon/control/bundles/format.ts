/** Defines the names of a bundle's members and how its data is split, for writer and reader. */
import { createHash } from "node:crypto";
import {
  CHUNK_SIZE_BYTES,
  chunkHash,
  chunkLength,
  listDataChunks,
  slices,
  type ChunkManifest,
} from "../../../domain/index.ts";

export const MANIFEST = "manifest.json";
export const SIGNATURE = "manifest.sig";
/** Size of an Ed25519 signature. */
export const SIGNATURE_BYTES = 64;
/** SHA-256 of every byte before this member. It shows damage that no other checksum covers. */
export const SUM = "bundle.sha256";
export const SUM_BYTES = 32;

/** Chunks per segment: 2 MiB, deflated, inflated and held in memory as a whole. */
export const SEGMENT_CHUNKS = 32;

export const chunksName = (file: number): string => `files/${file}/chunks`;
export const segmentName = (file: number, segment: number, how: "deflated" | "plain"): string =>
  `files/${file}/${segment}.${how}`;

/** Data chunks of a file, in ascending order. */
export interface Segment {
  readonly chunks: readonly number[];
  readonly sizeBytes: number;
}

export const toSegment = (manifest: ChunkManifest, chunks: readonly number[]): Segment => ({
  chunks,
  sizeBytes: chunks.reduce((sum, index) => sum + chunkLength(manifest, index), 0),
});

/** @param indexes by default all chunks but the holes, as in a bundle */
export function* splitSegments(
  manifest: ChunkManifest,
  indexes: readonly number[] = listDataChunks(manifest),
): Generator<Segment> {
  for (const chunks of slices(indexes, SEGMENT_CHUNKS)) yield toSegment(manifest, chunks);
}

export const storedBytes = (manifest: ChunkManifest): number =>
  toSegment(manifest, listDataChunks(manifest)).sizeBytes;

/** Whole chunks that follow each other in their file. */
export interface Run {
  readonly position: number;
  readonly bytes: Uint8Array;
}

export function* splitRun({ position, bytes }: Run) {
  for (let at = 0; at < bytes.length; at += CHUNK_SIZE_BYTES) {
    const index = (position + at) / CHUNK_SIZE_BYTES;
    yield { index, bytes: bytes.subarray(at, at + CHUNK_SIZE_BYTES) };
  }
}

/** Yields where each chunk of a segment begins, with the run of file bytes that it belongs to. */
export function* contiguousRuns({ chunks, sizeBytes }: Segment, bytes: Uint8Array): Generator<Run> {
  let first = 0;
  for (let i = 1; i <= chunks.length; i++) {
    if (i < chunks.length && chunks[i] === (chunks[i - 1] ?? 0) + 1) continue;
    const from = first * CHUNK_SIZE_BYTES;
    const to = Math.min(i * CHUNK_SIZE_BYTES, sizeBytes);
    yield {
      position: (chunks[first] ?? 0) * CHUNK_SIZE_BYTES,
      bytes: bytes.subarray(from, to),
    };
    first = i;
  }
}

/** Returns the first chunk of the segment whose hash differs from the manifest. */
export function findWrongChunk(
  manifest: ChunkManifest,
  segment: Segment,
  bytes: Uint8Array,
): number | undefined {
  return segment.chunks.find((index, i) => {
    const chunk = bytes.subarray(i * CHUNK_SIZE_BYTES, (i + 1) * CHUNK_SIZE_BYTES);
    return !createHash("sha256").update(chunk).digest().equals(chunkHash(manifest, index));
  });
}

export const sha256 = (bytes: Uint8Array): Buffer => createHash("sha256").update(bytes).digest();
