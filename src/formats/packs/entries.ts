/**
 * An entry says where a chunk is stored. The index consists of entries, and threads exchange them
 * as one array of bytes. Encoding (little-endian): the first 16 bytes of the chunk's hash, u48 pack,
 * u16 zero, u32 offset of the record, u32 length of the record. A length of 0 marks an empty entry.
 */
export const ENTRY_BYTES = 32;
/** Readers compare the whole hash, which the record has. */
export const KEY_BYTES = 16;
const AT = { pack: 16, offset: 24, length: 28 } as const;

export interface ChunkLocation {
  readonly pack: number;
  readonly offset: number;
  readonly length: number;
}

export const toBuffer = (bytes: Uint8Array): Buffer =>
  Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);

/** @param hash a chunk's hash, or an entry */
export const toKey = (hash: Uint8Array): string => toBuffer(hash).toString("latin1", 0, KEY_BYTES);

export function encodeEntry(hash: Uint8Array, { pack, offset, length }: ChunkLocation): Buffer {
  const entry = Buffer.alloc(ENTRY_BYTES);
  entry.set(hash.subarray(0, KEY_BYTES));
  entry.writeUIntLE(pack, AT.pack, 6);
  entry.writeUInt32LE(offset, AT.offset);
  entry.writeUInt32LE(length, AT.length);
  return entry;
}

export const isEmptyEntry = (entries: Buffer, at = 0): boolean =>
  entries.readUInt32LE(at + AT.length) === 0;

export const decodeEntry = (entries: Buffer, at = 0): ChunkLocation => ({
  pack: entries.readUIntLE(at + AT.pack, 6),
  offset: entries.readUInt32LE(at + AT.offset),
  length: entries.readUInt32LE(at + AT.length),
});

export function* splitEntries(entries: Uint8Array): Generator<Buffer> {
  const bytes = toBuffer(entries);
  for (let at = 0; at < bytes.length; at += ENTRY_BYTES) yield bytes.subarray(at, at + ENTRY_BYTES);
}
