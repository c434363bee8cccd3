/**
 * The file of a sealed layer: a qcow2 image in whole chunks, the SHA-256 of each of these chunks,
 * and a footer. So one file is all that a reader needs to verify any part of it, and its digest
 * follows from its end alone. native/host/open-shim/layers.c reads this format, too.
 *
 * The footer has a mark and a salt. By the salt, layers are equal only if they have one origin: no
 * project can make a file that another project has stored, and learn that from a shorter transfer.
 */
import { hash } from "node:crypto";
import { open, type FileHandle } from "node:fs/promises";
import { basename } from "node:path";
import {
  CHUNK_HASH_BYTES,
  DamagedFile,
  digestToHex,
  type Extent,
  type FileManifest,
  type HashChunks,
  type ReadManifest,
} from "../../domain/index.ts";
import { writeExactly } from "../../system/durable.ts";
import { withDigest } from "../../system/bulk/file-manifest.ts";
import { CLUSTER } from "./qcow2.ts";

export const LAYER_SUFFIX = ".layer";
const MARK = "TCLAYER1";
const FOOTER_BYTES = 32;
/** A manifest has zeros for a hole. A layer does not, or a file of zeros would pass as intact. */
const HOLE = Buffer.alloc(CHUNK_HASH_BYTES);
const HASH_OF_ZEROS = hash("sha256", Buffer.alloc(CLUSTER), "buffer");

/** What reading and writing the files of disks needs from the host. */
export interface DiskIo {
  readonly readManifest: ReadManifest;
  readonly hashChunks: HashChunks;
  readonly listExtents: (path: string) => Promise<readonly Extent[]>;
}

/** A layer that does not match its digest. */
export class DamagedLayer extends DamagedFile {
  readonly digest: string;

  constructor(path: string, problem = "is damaged: it does not match its digest") {
    super(path, problem);
    this.digest = parseLayerName(path);
  }
}

export const layerName = (digest: string): string => digestToHex(digest) + LAYER_SUFFIX;
export const parseLayerName = (path: string): string => `sha256:${basename(path, LAYER_SUFFIX)}`;

/** Reports whether a chunk has only zeros, by hashes in the form of a manifest. */
export const isHole = (hashes: Uint8Array, place: number): boolean =>
  HOLE.compare(hashes, place * CHUNK_HASH_BYTES, (place + 1) * CHUNK_HASH_BYTES) === 0;

const toFooter = (salt: string): Buffer => Buffer.concat([Buffer.from(MARK + salt)], FOOTER_BYTES);

/** Reads zeros beyond the end of the file, which may end within its last cluster. */
export async function readAt(file: FileHandle, position: number, length: number): Promise<Buffer> {
  if (!Number.isSafeInteger(position + length)) throw new Error("it has an invalid offset");
  const bytes = Buffer.alloc(length);
  for (let done = 0, count = 1; done < length && count > 0; done += count) {
    count = (await file.read(bytes, done, length - done, position + done)).bytesRead;
  }
  return bytes;
}

function replaceHashes(hashes: Uint8Array, from: Buffer, to: Buffer): Buffer {
  const result = Buffer.from(hashes);
  for (let at = 0; at < result.length; at += CHUNK_HASH_BYTES) {
    if (result[at] === from[0] && from.compare(result, at, at + CHUNK_HASH_BYTES) === 0)
      to.copy(result, at);
  }
  return result;
}

/**
 * Counts the chunks of the image. Undefined unless the file ends as a layer with that salt does.
 */
export async function countLayerChunks(file: FileHandle, salt = ""): Promise<number | undefined> {
  const { size } = await file.stat();
  const chunks = (size - FOOTER_BYTES) / (CLUSTER + CHUNK_HASH_BYTES);
  if (!Number.isInteger(chunks)) return undefined;
  const footer = await readAt(file, size - FOOTER_BYTES, FOOTER_BYTES);
  return footer.toString("latin1").startsWith(MARK + salt) ? chunks : undefined;
}

export const readFooter = async (file: FileHandle): Promise<Buffer> =>
  readAt(file, (await file.stat()).size - FOOTER_BYTES, FOOTER_BYTES);

/** Undefined for a salt that this program cannot have chosen. */
export async function readSalt(file: FileHandle): Promise<string | undefined> {
  const footer = await readFooter(file);
  return /^([0-9a-f]{20,})\0*$/.exec(footer.toString("latin1", MARK.length))?.[1];
}

/** Reads the recorded hashes of some of a layer's chunks, in the form of a manifest. */
export async function readHashes(
  file: FileHandle,
  chunks: number,
  first: number,
  count: number,
): Promise<Buffer> {
  const recorded = await readAt(
    file,
    chunks * CLUSTER + first * CHUNK_HASH_BYTES,
    count * CHUNK_HASH_BYTES,
  );
  const hashes = replaceHashes(recorded, HOLE, Buffer.alloc(CHUNK_HASH_BYTES, 0xff));
  return replaceHashes(hashes, HASH_OF_ZEROS, HOLE);
}

async function describeLayer(io: Pick<DiskIo, "hashChunks">, end: Buffer): Promise<FileManifest> {
  const image = replaceHashes(end.subarray(0, -FOOTER_BYTES), HASH_OF_ZEROS, HOLE);
  const hashes = Buffer.concat([image, await io.hashChunks(end, CLUSTER)]);
  const sizeBytes = (image.length / CHUNK_HASH_BYTES) * CLUSTER + end.length;
  return withDigest({ sizeBytes, chunkSizeBytes: CLUSTER, hashes });
}

/**
 * Returns the manifest that the file has if its image is intact, and reads only a two-thousandth of
 * the file for that. Undefined for a file that is no layer.
 */
export async function readLayerManifest(
  io: Pick<DiskIo, "hashChunks">,
  path: string,
): Promise<FileManifest | undefined> {
  const file = await open(path, "r");
  try {
    const chunks = await countLayerChunks(file);
    if (chunks === undefined) return undefined;
    return await describeLayer(
      io,
      await readAt(file, chunks * CLUSTER, chunks * CHUNK_HASH_BYTES + FOOTER_BYTES),
    );
  } finally {
    await file.close();
  }
}

/** Makes an image with these hashes a layer, and flushes it. */
export async function finishLayer(
  io: DiskIo,
  file: FileHandle,
  hashes: Uint8Array,
  salt: string,
): Promise<FileManifest> {
  const end = Buffer.concat([replaceHashes(hashes, HOLE, HASH_OF_ZEROS), toFooter(salt)]);
  await writeExactly(file, end, (hashes.length / CHUNK_HASH_BYTES) * CLUSTER);
  await file.sync();
  return describeLayer(io, end);
}
