/** Encodes inodes of 256 bytes (ext4 "Index Nodes"). */
import type { NodeKind, NodeMetadata } from "../rootfs-tree.ts";
import { crc32c, crc32cWords } from "../../domain/core.ts";
import { ATTRIBUTES_START, EXTRA_BYTES, INODE_BYTES } from "../../formats/ext4/layout.ts";
import { writeInodeAttributes, type Attribute } from "../../formats/ext4/xattr.ts";

const FORMAT: Readonly<Record<NodeKind, number>> = {
  fifo: 0x1000,
  chardev: 0x2000,
  directory: 0x4000,
  blockdev: 0x6000,
  file: 0x8000,
  symlink: 0xa000,
  socket: 0xc000,
};
export const FILE_TYPE: Readonly<Record<NodeKind, number>> = {
  file: 1,
  directory: 2,
  chardev: 3,
  blockdev: 4,
  fifo: 5,
  socket: 6,
  symlink: 7,
};
export const FLAG_INDEX = 0x1000;
export const FLAG_EXTENTS = 0x80000;
/** Directories with more links store 1 instead of the count (feature dir_nlink). */
const MAX_LINKS = 65_000;
/** Range of times that ext4 can store. */
const TIME_RANGE = [-(2 ** 31), 2 ** 34 - 2 ** 31 - 1] as const;

export interface InodeFields {
  readonly number: number;
  readonly kind: NodeKind;
  readonly metadata: NodeMetadata;
  readonly links: number;
  readonly sizeBytes: number;
  /** Number of 4 KiB blocks, including those of extent trees and attributes. */
  readonly blocks: number;
  readonly flags: number;
  readonly attributeBlock: number;
  /** The attributes that are stored in the inode. */
  readonly attributes: readonly Attribute[];
}

export const inodeSeed = (checksumSeed: number, number: number): number =>
  crc32cWords(checksumSeed, number, 0);

/** Inodes with consecutive numbers. A buffer for each would cost more than its content. */
export class InodeTable {
  readonly bytes: Buffer;
  readonly view: DataView;
  /** The number of the first inode. */
  readonly first: number;

  constructor(count: number, first = 1) {
    this.first = first;
    this.bytes = Buffer.alloc(count * INODE_BYTES);
    this.view = new DataView(this.bytes.buffer, this.bytes.byteOffset, this.bytes.length);
  }

  /** Returns the offset of an inode's i_block. */
  dataAt(number: number): number {
    return (number - this.first) * INODE_BYTES + 40;
  }

  clear(number: number): void {
    const at = (number - this.first) * INODE_BYTES;
    this.bytes.fill(0, at, at + INODE_BYTES);
  }

  /** Completes an inode whose i_block is written. @param seed its `inodeSeed` */
  encode(fields: InodeFields, seed: number): void {
    const { view, bytes } = this;
    const { metadata } = fields;
    const at = (fields.number - this.first) * INODE_BYTES;
    const sectors = fields.blocks * 8;
    const links = fields.kind === "directory" && fields.links >= MAX_LINKS ? 1 : fields.links;
    view.setUint16(at, FORMAT[fields.kind] | (metadata.mode & 0o7777), true);
    view.setUint16(at + 2, metadata.uid, true);
    view.setUint32(at + 4, fields.sizeBytes, true);
    view.setUint16(at + 24, metadata.gid, true);
    view.setUint16(at + 26, links, true);
    view.setUint32(at + 28, sectors, true);
    view.setUint32(at + 32, fields.flags, true);
    view.setUint32(at + 104, fields.attributeBlock, true);
    view.setUint32(at + 108, fields.sizeBytes / 2 ** 32, true);
    view.setUint16(at + 116, sectors / 2 ** 32, true);
    view.setUint16(at + 118, fields.attributeBlock / 2 ** 32, true);
    view.setUint16(at + 120, metadata.uid >>> 16, true);
    view.setUint16(at + 122, metadata.gid >>> 16, true);
    view.setUint16(at + 128, EXTRA_BYTES, true);
    writeTimes(view, at, metadata);
    const end = at + INODE_BYTES;
    if (fields.attributes.length > 0) {
      writeInodeAttributes(bytes.subarray(at, end), ATTRIBUTES_START, fields.attributes);
    }
    const checksum = crc32c(seed, bytes, at, end);
    view.setUint16(at + 124, checksum, true);
    view.setUint16(at + 130, checksum >>> 16, true);
  }
}

/** Sets the times of access, change, modification and creation to the same value. */
function writeTimes(view: DataView, at: number, metadata: NodeMetadata): void {
  const seconds = Math.min(Math.max(metadata.mtimeSeconds, TIME_RANGE[0]), TIME_RANGE[1]);
  const low = seconds | 0;
  const extra = (metadata.mtimeNanoseconds << 2) | (Math.round((seconds - low) / 2 ** 32) & 3);
  for (let field = 0; field < 12; field += 4) {
    view.setInt32(at + 8 + field, low, true);
    view.setInt32(at + 132 + field, extra, true);
  }
  view.setInt32(at + 144, low, true);
  view.setInt32(at + 148, extra, true);
}

/** Encodes i_block of a device, in the old format if both numbers fit into a byte each. */
export function deviceData(major: number, minor: number): Buffer {
  const data = Buffer.alloc(60);
  if (major < 256 && minor < 256) data.writeUInt32LE((major << 8) | minor, 0);
  else {
    const encoded = (minor & 0xff) | (major << 8) | ((minor & ~0xff) << 12);
    data.writeUInt32LE(encoded >>> 0, 4);
  }
  return data;
}
