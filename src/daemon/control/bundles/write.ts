/** Writes a bundle as a stream: reads, checks and deflates one segment at a time. */
import { createHash } from "node:crypto";
import {
  AppError,
  CHUNK_SIZE_BYTES,
  encodeChunkManifest,
  viewEncodedManifest,
  type BundleManifest,
  type ChunkManifest,
  type ReadableArtifact,
} from "../../../domain/index.ts";
import { zlibCompressor } from "../../../gossip/index.ts";
import {
  MANIFEST,
  SIGNATURE,
  SUM,
  chunksName,
  contiguousRuns,
  findWrongChunk,
  segmentName,
  splitSegments,
  type Segment,
} from "./format.ts";
import { END_BYTES, paddingBytes, tarHeader } from "./tar.ts";

export interface BundleContent {
  /** Open for reading. The caller closes it. */
  readonly file: ReadableArtifact;
  readonly manifest: ChunkManifest;
}

export interface BundleDeps {
  readonly manifest: BundleManifest;
  readonly sign: (manifest: Uint8Array) => Promise<Uint8Array>;
  /** Same order as the files in the manifest. */
  readonly contents: readonly BundleContent[];
  readonly signal?: AbortSignal;
}

/** A segment is stored deflated only if that saves a tenth. */
const WORTH = 0.9;

export function* member(name: string, bytes: Uint8Array): Generator<Uint8Array> {
  yield tarHeader(name, bytes.length);
  yield bytes;
  const padding = paddingBytes(bytes.length);
  if (padding > 0) yield Buffer.alloc(padding);
}

/** @throws AppError artifact_corrupt */
export async function readContent(
  { file, manifest }: BundleContent,
  segment: Segment,
): Promise<Uint8Array> {
  const bytes = Buffer.allocUnsafe(segment.sizeBytes);
  for (const { position, bytes: run } of contiguousRuns(segment, bytes)) {
    const { bytesRead } = await file.read(run, 0, run.length, position);
    if (bytesRead !== run.length) {
      const index = Math.floor((position + bytesRead) / CHUNK_SIZE_BYTES);
      throw new AppError("artifact_corrupt", `chunk ${index} of the exported file is truncated`);
    }
  }
  const wrong = findWrongChunk(manifest, segment, bytes);
  if (wrong !== undefined) {
    throw new AppError("artifact_corrupt", `chunk ${wrong} of the exported file is damaged`);
  }
  return bytes;
}

/** The result is deflated if it is shorter than `plain`. */
export async function encodeSegment(plain: Uint8Array): Promise<Uint8Array> {
  const deflated = await zlibCompressor.deflate(plain);
  return deflated.length <= plain.length * WORTH ? deflated : plain;
}

export function segmentMember(file: number, number: number, segment: Segment, encoded: Uint8Array) {
  const how = encoded.length < segment.sizeBytes ? "deflated" : "plain";
  return member(segmentName(file, number, how), encoded);
}

/** The free space of an ordinary image makes up 5 MiB of zeros in its chunk manifest. */
export const deflateChunkManifest = (manifest: ChunkManifest): Promise<Uint8Array> =>
  zlibCompressor.deflate(viewEncodedManifest(manifest));

export async function* contentMembers(
  index: number,
  content: BundleContent,
  signal: AbortSignal | undefined,
): AsyncGenerator<Uint8Array> {
  yield* member(chunksName(index), encodeChunkManifest(content.manifest));
  let number = 0;
  for (const segment of splitSegments(content.manifest)) {
    signal?.throwIfAborted();
    const encoded = await encodeSegment(await readContent(content, segment));
    yield* segmentMember(index, number++, segment, encoded);
  }
}

async function* writeMembers(deps: BundleDeps): AsyncGenerator<Uint8Array> {
  const text = Buffer.from(`${JSON.stringify(deps.manifest, null, 2)}\n`);
  yield* member(MANIFEST, text);
  yield* member(SIGNATURE, await deps.sign(text));
  for (const [index, content] of deps.contents.entries()) {
    yield* contentMembers(index, content, deps.signal);
  }
}

/**
 * Yields the bundle's bytes, which are the same for the same parts. Checks every chunk before it is
 * sent.
 * @throws AppError artifact_corrupt; the bytes sent so far are not a complete bundle
 */
export const writeBundle = (deps: BundleDeps): AsyncGenerator<Uint8Array> =>
  withEnd(writeMembers(deps), SUM);

/** Adds a member with the sum of all bytes, and the end of the archive. */
export async function* withEnd(
  members: AsyncIterable<Uint8Array>,
  name: string,
): AsyncGenerator<Uint8Array> {
  const sum = createHash("sha256");
  for await (const bytes of members) {
    sum.update(bytes);
    yield bytes;
  }
  yield* member(name, sum.digest());
  yield Buffer.alloc(END_BYTES);
}
