/**
 * Reads a bundle from a stream. Checks everything before use: the manifest by its signature, a
 * chunk manifest by its digest, a chunk by its hash, and the whole bundle by the sum at its end.
 * Callers publish nothing until the end has been checked.
 */
import { createHash, type Hash } from "node:crypto";
import {
  BUNDLE_MANIFEST_BYTES,
  CHUNK_HASH_BYTES,
  CHUNK_SIZE_BYTES,
  decodeChunkManifest,
  invalidBundle,
  parseBundleManifest,
  type BundleFile,
  type BundleManifest,
  type ChunkManifest,
} from "../../../domain/index.ts";
import { zlibCompressor } from "../../../gossip/index.ts";
import { BundleInput } from "./input.ts";
import {
  MANIFEST,
  SIGNATURE,
  SIGNATURE_BYTES,
  SUM,
  SUM_BYTES,
  chunksName,
  findWrongChunk,
  contiguousRuns,
  segmentName,
  splitSegments,
  sha256,
  storedBytes,
  type Run,
  type Segment,
} from "./format.ts";
import { BLOCK_BYTES, END_BYTES, paddingBytes, readTarHeader } from "./tar.ts";

/** Receives the bytes of one sparse file, which has `sizeBytes` in the end. */
export interface FileSink {
  write(position: number, bytes: Uint8Array): Promise<void>;
}

export const NOWHERE: FileSink = { write: async () => undefined };

export interface BundleReader {
  /**
   * Called with the manifest and its signature. Throw to stop before any data is read.
   * @param bytes exactly the signed bytes
   */
  readonly onManifest: (
    manifest: BundleManifest,
    signed: { readonly bytes: Uint8Array; readonly signature: Uint8Array },
  ) => Promise<void>;
  readonly onFile: (file: BundleFile, manifest: ChunkManifest) => Promise<FileSink>;
  readonly signal?: AbortSignal;
}

const CHUNKS_HEADER_BYTES = 24;

export const chunksBytes = (sizeBytes: number): number =>
  CHUNKS_HEADER_BYTES + Math.ceil(sizeBytes / CHUNK_SIZE_BYTES) * CHUNK_HASH_BYTES;

export class Members {
  readonly #input: BundleInput;

  constructor(input: BundleInput) {
    this.#input = input;
  }

  /** @throws AppError bundle_invalid when another member follows, or one that is too large */
  async next<N extends string>(
    names: readonly N[],
    limits: { min: number; max: number },
  ): Promise<{ name: N; bytes: Buffer }> {
    const header = readTarHeader(await this.#input.take(BLOCK_BYTES), names);
    if (header === undefined)
      throw invalidBundle(`${names.join(" or ")} is missing at its position`);
    const { name, sizeBytes } = header;
    if (sizeBytes < limits.min || sizeBytes > limits.max) {
      throw invalidBundle(`${name} has ${sizeBytes} bytes`);
    }
    const bytes = await this.#input.take(sizeBytes);
    const padding = await this.#input.take(paddingBytes(sizeBytes));
    if (padding.some((byte) => byte !== 0)) throw invalidBundle(`${name} is not padded with zeros`);
    return { name, bytes };
  }
}

export async function readChunks(
  members: Members,
  index: number,
  file: BundleFile,
): Promise<ChunkManifest> {
  const size = chunksBytes(file.size_bytes);
  const { bytes } = await members.next([chunksName(index)], { min: size, max: size });
  return decodeChunks(bytes, file);
}

/** @throws AppError bundle_invalid */
export async function inflateChunkManifest(bytes: Uint8Array, file: BundleFile) {
  const plain = await zlibCompressor
    .inflate(bytes, chunksBytes(file.size_bytes))
    .catch((cause: unknown) => {
      throw invalidBundle(`the chunk manifest of ${file.name} cannot be decompressed`, cause);
    });
  return decodeChunks(plain, file);
}

function decodeChunks(bytes: Uint8Array, file: BundleFile): ChunkManifest {
  if (`sha256:${sha256(bytes).toString("hex")}` !== file.digest) {
    throw invalidBundle(`the chunk manifest of ${file.name} does not match ${file.digest}`);
  }
  let manifest: ChunkManifest;
  try {
    manifest = decodeChunkManifest(bytes);
  } catch (cause) {
    throw invalidBundle(`the chunk manifest of ${file.name} cannot be decoded`, cause);
  }
  const isStated =
    manifest.chunkSizeBytes === CHUNK_SIZE_BYTES &&
    manifest.sizeBytes === file.size_bytes &&
    storedBytes(manifest) === file.stored_bytes;
  if (!isStated) throw invalidBundle(`${file.name} differs in length from the manifest`);
  return manifest;
}

async function readSegment(
  members: Members,
  where: { readonly file: number; readonly segment: number },
  { sizeBytes }: Segment,
): Promise<Uint8Array> {
  const deflated = segmentName(where.file, where.segment, "deflated");
  const plain = segmentName(where.file, where.segment, "plain");
  const { name, bytes } = await members.next([deflated, plain], { min: 1, max: sizeBytes });
  if (name === plain) {
    if (bytes.length === sizeBytes) return bytes;
    throw invalidBundle(`${name} has ${bytes.length} bytes, expected ${sizeBytes}`);
  }
  let inflated: Uint8Array;
  try {
    inflated = await zlibCompressor.inflate(bytes, sizeBytes);
  } catch (cause) {
    throw invalidBundle(`${name} cannot be decompressed`, cause);
  }
  if (inflated.length !== sizeBytes)
    throw invalidBundle(`${name} has another length when decompressed`);
  return inflated;
}

/** Reads and verifies a file's segments. @param indexes as for `splitSegments` */
export async function* readRuns(
  members: Members,
  index: number,
  file: BundleFile,
  manifest: ChunkManifest,
  indexes?: readonly number[],
): AsyncGenerator<Run> {
  let number = 0;
  for (const segment of splitSegments(manifest, indexes)) {
    const bytes = await readSegment(members, { file: index, segment: number++ }, segment);
    const wrong = findWrongChunk(manifest, segment, bytes);
    if (wrong !== undefined) throw invalidBundle(`chunk ${wrong} of ${file.name} is damaged`);
    yield* contiguousRuns(segment, bytes);
  }
}

export async function readFile(
  members: Members,
  index: number,
  file: BundleFile,
  reader: Pick<BundleReader, "onFile" | "signal">,
): Promise<void> {
  const manifest = await readChunks(members, index, file);
  const sink = await reader.onFile(file, manifest);
  for await (const { position, bytes } of readRuns(members, index, file, manifest)) {
    reader.signal?.throwIfAborted();
    await sink.write(position, bytes);
  }
}

/** Checks the member with the sum of all bytes so far, and the end of the archive. */
export async function readEnd(input: BundleInput, name: string, sum: Hash): Promise<void> {
  const expected = sum.copy().digest();
  const stored = await new Members(input).next([name], { min: SUM_BYTES, max: SUM_BYTES });
  if (!stored.bytes.equals(expected)) throw invalidBundle("its checksum does not match");
  const end = await input.take(END_BYTES);
  if (end.some((byte) => byte !== 0)) throw invalidBundle("its end marker is damaged");
  await input.end();
}

/**
 * Reads the whole bundle to the end of the stream.
 * @throws AppError bundle_invalid for any difference from what was written, and errors of the
 * callbacks and the source
 */
export async function readBundle(
  source: AsyncIterable<Uint8Array>,
  reader: BundleReader,
): Promise<BundleManifest> {
  const sum = createHash("sha256");
  const input = new BundleInput(source, (bytes) => sum.update(bytes));
  const members = new Members(input);
  try {
    const text = await members.next([MANIFEST], { min: 2, max: BUNDLE_MANIFEST_BYTES });
    const limits = { min: SIGNATURE_BYTES, max: SIGNATURE_BYTES };
    const { bytes: signature } = await members.next([SIGNATURE], limits);
    const manifest = parseBundleManifest(text.bytes);
    await reader.onManifest(manifest, { bytes: text.bytes, signature });
    for (const [index, file] of manifest.files.entries()) {
      await readFile(members, index, file, reader);
    }
    await readEnd(input, SUM, sum);
    return manifest;
  } finally {
    await input.close().catch(() => undefined);
  }
}
