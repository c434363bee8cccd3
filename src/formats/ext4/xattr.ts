/**
 * Encodes extended attributes, in the inode's free space and in a separate block (ext4 "Extended
 * Attributes").
 */
import { AppError, crc32c } from "../../domain/core.ts";
import { INODE_ATTRIBUTE_BYTES, BLOCK_BYTES } from "./layout.ts";

const MAGIC = 0xea020000;
const ENTRY_BYTES = 16;
const BLOCK_HEADER_BYTES = 32;

/** Longest first, because `system.posix_acl_access` must not match `system.`. */
const PREFIXES: readonly [string, number][] = [
  ["system.posix_acl_access", 2],
  ["system.posix_acl_default", 3],
  ["user.", 1],
  ["trusted.", 4],
  ["security.", 6],
  ["system.", 7],
];

export interface Attribute {
  readonly index: number;
  /** Name without its prefix, a byte string. */
  readonly name: string;
  readonly value: Uint8Array;
}

const padded = (length: number): number => (length + 3) & ~3;
const entryBytes = (attribute: Attribute): number => ENTRY_BYTES + padded(attribute.name.length);
const valueBytes = (attribute: Attribute): number => padded(attribute.value.length);

/**
 * Selects what ext4 can store of a file's attributes. The largest ones are left out until the rest
 * fits into the inode and one block. Malformed ACLs are left out, too.
 */
export function fitAttributes(xattrs: ReadonlyMap<string, Uint8Array>): {
  readonly kept: ReadonlyMap<string, Uint8Array>;
  readonly unfit: readonly string[];
} {
  const kept = new Map(xattrs);
  const unfit = [...xattrs]
    .filter(([name, value]) => name.startsWith("system.posix_acl_") && !isKernelAcl(value))
    .map(([name]) => name);
  for (const name of unfit) kept.delete(name);
  while (blockNeed(divide(parseAttributes(kept), INODE_ATTRIBUTE_BYTES).block) > BLOCK_BYTES) {
    const [largest = ""] = [...kept].sort(([, a], [, b]) => b.length - a.length)[0] ?? [];
    kept.delete(largest);
    unfit.push(largest);
  }
  return { kept, unfit };
}

/** @throws AppError image_refused when ext4 can't store a name, or an ACL is invalid */
export function parseAttributes(xattrs: ReadonlyMap<string, Uint8Array>): Attribute[] {
  const attributes: Attribute[] = [];
  for (const [full, value] of xattrs) {
    const prefix = PREFIXES.find(([text, index]) =>
      index === 2 || index === 3 ? full === text : full.startsWith(text),
    );
    const name = prefix === undefined ? "" : full.slice(prefix[0].length);
    if (prefix === undefined || name.length > 255) {
      throw new AppError(
        "image_refused",
        `extended attribute ${JSON.stringify(full)} cannot be stored`,
        {
          meta: { reason: "xattr_name" },
        },
      );
    }
    const acl = prefix[1] === 2 || prefix[1] === 3;
    attributes.push({ index: prefix[1], name, value: acl ? diskAcl(value) : value });
  }
  return attributes.sort(
    (a, b) => a.index - b.index || a.name.length - b.name.length || (a.name < b.name ? -1 : 1),
  );
}

const toBuffer = (value: Uint8Array): Buffer =>
  Buffer.from(value.buffer, value.byteOffset, value.byteLength);

const isKernelAcl = (value: Uint8Array): boolean =>
  value.length >= 4 && (value.length - 4) % 8 === 0 && toBuffer(value).readUInt32LE(0) === 2;

/**
 * Converts a POSIX ACL from the kernel's format (version 2, 8 bytes per entry) to the shorter one
 * of the disk (version 1).
 */
function diskAcl(value: Uint8Array): Uint8Array {
  const input = toBuffer(value);
  if (!isKernelAcl(value)) {
    throw new AppError("image_refused", "a POSIX ACL attribute is invalid", {
      meta: { reason: "xattr_value" },
    });
  }
  const parts: Buffer[] = [Buffer.from([1, 0, 0, 0])];
  for (let at = 4; at < input.length; at += 8) {
    const tag = input.readUInt16LE(at);
    // Only entries for named users (2) and groups (8) have an id.
    parts.push(input.subarray(at, at + (tag === 0x02 || tag === 0x08 ? 8 : 4)));
  }
  return Buffer.concat(parts);
}

function entryHash(attribute: Attribute): number {
  let hash = 0;
  for (let i = 0; i < attribute.name.length; i++) {
    hash = ((hash << 5) ^ (hash >>> 27) ^ attribute.name.charCodeAt(i)) >>> 0;
  }
  const value = Buffer.alloc(valueBytes(attribute));
  value.set(attribute.value);
  for (let at = 0; at < value.length; at += 4) {
    hash = ((hash << 16) ^ (hash >>> 16) ^ value.readUInt32LE(at)) >>> 0;
  }
  return hash;
}

/**
 * Writes entries from `first` on, and their values downwards from `end`. Offsets of values count
 * from `base`.
 */
function writeEntries(
  target: Buffer,
  attributes: readonly Attribute[],
  layout: { first: number; base: number; end: number; hashes: boolean },
): void {
  let entry = layout.first;
  let value = layout.end;
  for (const attribute of attributes) {
    value -= valueBytes(attribute);
    target.writeUInt8(attribute.name.length, entry);
    target.writeUInt8(attribute.index, entry + 1);
    target.writeUInt16LE(attribute.value.length === 0 ? 0 : value - layout.base, entry + 2);
    target.writeUInt32LE(attribute.value.length, entry + 8);
    target.writeUInt32LE(layout.hashes ? entryHash(attribute) : 0, entry + 12);
    target.write(attribute.name, entry + ENTRY_BYTES, "latin1");
    target.set(attribute.value, value);
    entry += entryBytes(attribute);
  }
}

/**
 * Selects the attributes that fit into the given free bytes of an inode, in order. The others need
 * a block.
 */
export function splitAttributes(
  attributes: readonly Attribute[],
  freeBytes: number,
): { inode: Attribute[]; block: Attribute[] } {
  const { inode, block } = divide(attributes, freeBytes);
  const need = blockNeed(block);
  if (need > BLOCK_BYTES) {
    throw new AppError(
      "image_refused",
      "the extended attributes of a file are larger than a block",
      {
        meta: { reason: "xattr_size", bytes: need },
      },
    );
  }
  return { inode, block };
}

const blockNeed = (block: readonly Attribute[]): number =>
  block.reduce((sum, a) => sum + entryBytes(a) + valueBytes(a), BLOCK_HEADER_BYTES + 4);

function divide(
  attributes: readonly Attribute[],
  freeBytes: number,
): { inode: Attribute[]; block: Attribute[] } {
  const inode: Attribute[] = [];
  const block: Attribute[] = [];
  // The magic number precedes the entries, and four zero bytes follow them.
  let left = freeBytes - 8;
  for (const attribute of attributes) {
    const need = entryBytes(attribute) + valueBytes(attribute);
    if (need <= left) {
      inode.push(attribute);
      left -= need;
    } else block.push(attribute);
  }
  return { inode, block };
}

/** Writes attributes into an inode, from the magic number at `start` to the inode's end. */
export function writeInodeAttributes(
  inode: Buffer,
  start: number,
  attributes: readonly Attribute[],
): void {
  inode.writeUInt32LE(MAGIC, start);
  const first = start + 4;
  writeEntries(inode, attributes, { first, base: first, end: inode.length, hashes: false });
}

/** Encodes the attributes' block, which is placed at `blockNumber`. */
export function attributeBlock(
  attributes: readonly Attribute[],
  blockNumber: number,
  checksumSeed: number,
): Buffer {
  const block = Buffer.alloc(BLOCK_BYTES);
  block.writeUInt32LE(MAGIC, 0);
  block.writeUInt32LE(1, 4);
  block.writeUInt32LE(1, 8);
  const layout = { first: BLOCK_HEADER_BYTES, base: 0, end: BLOCK_BYTES, hashes: true };
  writeEntries(block, attributes, layout);
  let hash = 0;
  for (const attribute of attributes) {
    const ownHash = entryHash(attribute);
    if (ownHash === 0) {
      hash = 0;
      break;
    }
    hash = ((hash << 16) ^ (hash >>> 16) ^ ownHash) >>> 0;
  }
  block.writeUInt32LE(hash, 12);
  const number = Buffer.alloc(8);
  number.writeBigUInt64LE(BigInt(blockNumber));
  block.writeUInt32LE(crc32c(crc32c(checksumSeed, number), block), 16);
  return block;
}
