/**
 * A pack is a file of chunks that is only appended to. It describes itself, so that the index can
 * be rebuilt. Encoding (little-endian):
 *
 *   header   8 bytes magic `TCPACK02`; 32 bytes: in the cache, the digest of the image for which the
 *            chunks were fetched, otherwise zeros
 *   record   u32 CRC-32 of the rest of the record, the chunk's hash, u32 length of the chunk, u32
 *            length of the data with the highest bit set if it is deflated, and the data: the chunk
 *            without the zeros at its end
 */
import { hash } from "node:crypto";
import { closeSync, fstatSync, openSync, readSync, statSync } from "node:fs";
import { open } from "node:fs/promises";
import { constants, crc32, deflateRawSync, inflateRawSync } from "node:zlib";
import { CHUNK_HASH_BYTES, CHUNK_SIZE_BYTES, isNoFile, packPath } from "../../domain/core.ts";
import { KEY_BYTES, encodeEntry, type ChunkLocation } from "./entries.ts";

const MAGIC = "TCPACK02";
export const PACK_HEADER_BYTES = MAGIC.length + CHUNK_HASH_BYTES;
const AT = { hash: 4, chunkBytes: 36, dataBytes: 40 } as const;
const RECORD_HEADER_BYTES = 44;
export const MAX_RECORD_BYTES = RECORD_HEADER_BYTES + CHUNK_SIZE_BYTES;
const DEFLATED = 2 ** 31;
/** A prime, so that the samples do not follow the layout of inodes or blocks. */
const SAMPLE_STEP = 251;
const ZEROS = Buffer.alloc(512);

const LOST = new Set<unknown>(["ENOENT", "ELOOP", "EIO", "EUCLEAN"]);

/** Other errors, such as too many open files, say nothing about a file's content. */
export const isLostFile = (error: unknown): boolean =>
  LOST.has((error as NodeJS.ErrnoException).code);

/** Returns a pack's size, and 0 for a pack that is lost. */
export function measurePack(dir: string, pack: number): number {
  try {
    return statSync(packPath(dir, pack)).size;
  } catch (error) {
    if (isLostFile(error)) return 0;
    throw error;
  }
}

export function encodePackHeader(digest = ""): Buffer {
  const header = Buffer.alloc(PACK_HEADER_BYTES);
  header.write(MAGIC, "latin1");
  header.write(digest.slice("sha256:".length), MAGIC.length, "hex");
  return header;
}

/** Blank if the header names no image. */
export function readPackDigest(header: Buffer): string {
  const digest = header.subarray(MAGIC.length, PACK_HEADER_BYTES);
  return digest.some((byte) => byte !== 0) ? `sha256:${digest.toString("hex")}` : "";
}

function withoutLastZeros(chunk: Uint8Array): Uint8Array {
  let end = chunk.length;
  while (end >= ZEROS.length && ZEROS.equals(chunk.subarray(end - ZEROS.length, end))) {
    end -= ZEROS.length;
  }
  return chunk.subarray(0, end);
}

/**
 * Metadata and runs of tiny files are mostly zeros: they shrink to a fraction, and quickly. To
 * deflate other data would take longer than the rest of a conversion, and slow down every read.
 */
function isMostlyZeros(data: Uint8Array): boolean {
  let balance = 0;
  for (let at = 0; at < data.length; at += SAMPLE_STEP) balance += data[at] === 0 ? 1 : -1;
  return balance > 0;
}

/** Writes a record to `target`, which has room for `MAX_RECORD_BYTES`. @returns its length */
export function encodeRecord(target: Buffer, chunkHash: Uint8Array, chunk: Uint8Array): number {
  const plain = withoutLastZeros(chunk);
  const deflated = isMostlyZeros(plain)
    ? deflateRawSync(plain, { level: constants.Z_BEST_SPEED })
    : plain;
  const data = deflated.length < plain.length ? deflated : plain;
  target.set(chunkHash, AT.hash);
  target.writeUInt32LE(chunk.length, AT.chunkBytes);
  target.writeUInt32LE(data.length + (data === plain ? 0 : DEFLATED), AT.dataBytes);
  target.set(data, RECORD_HEADER_BYTES);
  const length = RECORD_HEADER_BYTES + data.length;
  target.writeUInt32LE(crc32(target.subarray(AT.hash, length)));
  return length;
}

/** Undefined for bytes that are no record's header. */
function parseHeader(record: Buffer) {
  if (record.length < RECORD_HEADER_BYTES) return undefined;
  const chunkBytes = record.readUInt32LE(AT.chunkBytes);
  const stored = record.readUInt32LE(AT.dataBytes);
  const dataBytes = stored % DEFLATED;
  if (chunkBytes === 0 || chunkBytes > CHUNK_SIZE_BYTES || dataBytes > chunkBytes) return undefined;
  return { chunkBytes, length: RECORD_HEADER_BYTES + dataBytes, isDeflated: stored >= DEFLATED };
}

/**
 * Returns the chunk, which may share the record's memory. Its bytes are not verified.
 * @param wanted the chunk's hash, or at least its first `KEY_BYTES`
 * @returns undefined if the record is malformed or belongs to another chunk
 */
export function decodeRecord(record: Buffer, wanted: Uint8Array): Buffer | undefined {
  const header = parseHeader(record);
  if (header?.length !== record.length) return undefined;
  if (record.compare(wanted, 0, wanted.length, AT.hash, AT.hash + wanted.length) !== 0)
    return undefined;
  const { chunkBytes, isDeflated } = header;
  let data = record.subarray(RECORD_HEADER_BYTES);
  try {
    // A buffer that is exactly filled would make zlib allocate another.
    const options = { maxOutputLength: chunkBytes, chunkSize: chunkBytes + 64 };
    if (isDeflated) data = inflateRawSync(data, options);
  } catch {
    return undefined;
  }
  return data.length === chunkBytes ? data : Buffer.concat([data], chunkBytes);
}

export const recordHash = (record: Buffer): Buffer => record.subarray(AT.hash, AT.chunkBytes);

/**
 * Like `decodeRecord`, and undefined if the record has changed since it was written. That suffices
 * for a guest's read, because each chunk is hashed before it is written.
 */
export function checkRecord(record: Buffer, wanted: Uint8Array): Buffer | undefined {
  if (record.length < RECORD_HEADER_BYTES) return undefined;
  const isIntact = crc32(record.subarray(AT.hash)) === record.readUInt32LE();
  return isIntact ? decodeRecord(record, wanted) : undefined;
}

/** Like `checkRecord`, and undefined if the chunk does not match its hash. */
export function verifyRecord(record: Buffer, wanted: Uint8Array): Buffer | undefined {
  const chunk = checkRecord(record, wanted);
  return chunk && hash("sha256", chunk, "buffer").equals(recordHash(record)) ? chunk : undefined;
}

/** Like `verifyRecord`, for the chunk that an entry names. */
export const verifyEntry = (record: Buffer, entry: Buffer): Buffer | undefined =>
  verifyRecord(record, entry.subarray(0, KEY_BYTES));

const NO_RECORD = Buffer.alloc(0);
/** A damaged entry may have any length. */
const allocate = ({ length }: ChunkLocation) =>
  Buffer.allocUnsafeSlow(Math.min(length, MAX_RECORD_BYTES));

/** @returns fewer bytes if the pack is cut off or missing @throws other errors of the disk */
export function readRecordSync(dir: string, location: ChunkLocation): Buffer {
  let fd: number;
  try {
    fd = openSync(packPath(dir, location.pack), "r");
  } catch (error) {
    if (isNoFile(error)) return NO_RECORD;
    throw error;
  }
  try {
    const record = allocate(location);
    return record.subarray(0, readSync(fd, record, 0, record.length, location.offset));
  } finally {
    closeSync(fd);
  }
}

/** Like `readRecordSync`, for threads that must not wait for the disk. Opens each pack once. */
export async function readRecords(
  dir: string,
  locations: readonly (ChunkLocation | undefined)[],
): Promise<Buffer[]> {
  const records = locations.map((): Buffer => NO_RECORD);
  for (const pack of new Set(locations.flatMap((location) => location?.pack ?? []))) {
    const file = await open(packPath(dir, pack), "r").catch((error: unknown) => {
      if (!isNoFile(error)) throw error;
    });
    if (file === undefined) continue;
    const reads = locations.map(async (location, n) => {
      if (location?.pack !== pack) return;
      const record = allocate(location);
      const { bytesRead } = await file.read(record, 0, record.length, location.offset);
      records[n] = record.subarray(0, bytesRead);
    });
    await Promise.all(reads).finally(() => file.close());
  }
  return records;
}

/** Yields an entry for each record, up to the first that is malformed. @throws errors of the disk */
export function* scanPack(dir: string, pack: number): Generator<Buffer> {
  const fd = openSync(packPath(dir, pack), "r");
  try {
    const { size } = fstatSync(fd);
    const bytes = Buffer.alloc(RECORD_HEADER_BYTES);
    for (let offset = PACK_HEADER_BYTES; ;) {
      const header = parseHeader(bytes.subarray(0, readSync(fd, bytes, 0, bytes.length, offset)));
      if (header === undefined || offset + header.length > size) return;
      yield encodeEntry(recordHash(bytes), { pack, offset, length: header.length });
      offset += header.length;
    }
  } finally {
    closeSync(fd);
  }
}
