/** Encodes a node: its inode, and its blocks of metadata. */
import { BLOCK_BYTES, INODE_ATTRIBUTE_BYTES } from "../../formats/ext4/layout.ts";
import { attributeBlock, parseAttributes, splitAttributes } from "../../formats/ext4/xattr.ts";
import type { Extent } from "./allocator.ts";
import { buildDirectory, type DirectoryEntry, type SplitLeaves } from "./directory.ts";
import { joinExtents, writeExtentTree } from "./extents.ts";
import { FLAG_EXTENTS, FLAG_INDEX, deviceData, inodeSeed, type InodeTable } from "./inode.ts";
import type { Ext4Node } from "./node.ts";

/** A shorter target of a symlink lies in the inode. */
const LONG_TARGET = 60;
const NO_ATTRIBUTES = { attributes: [], attributeBlock: 0 };

export interface ContentRules {
  /** Seeds of the checksums and of the directories' hashes. */
  readonly seed: number;
  readonly hashSeed: readonly number[];
  readonly splitLeaves: SplitLeaves;
  /** Returns the inode number for a node's `index`. */
  readonly toNumber: (index: number) => number;
  /** Returns the `FILE_TYPE` for a node's `index`. */
  readonly toType: (index: number) => number;
}

export interface InodeTarget {
  readonly inodes: InodeTable;
  readonly seed: number;
  /** Allocates a block of metadata, marks it as used, and returns its number. */
  readonly takeBlock: () => number;
  readonly write: (block: number, bytes: Buffer) => void;
}

export const toHashWords = (hashSeed: Uint8Array): number[] =>
  [0, 4, 8, 12].map((at) => Buffer.from(hashSeed).readUInt32LE(at));

/** Returns the blocks of a directory or a long symlink, and none for other nodes. */
export function buildContent(node: Ext4Node, rules: ContentRules): Buffer[] {
  const { children, target = "" } = node;
  if (target.length >= LONG_TARGET) {
    return [Buffer.concat([Buffer.from(target, "latin1")], BLOCK_BYTES)];
  }
  if (children === undefined) return [];
  const { toNumber, toType } = rules;
  const entries: DirectoryEntry[] = [];
  children.forEach((child, name) => {
    entries.push({ name, inode: toNumber(child), type: toType(child) });
  });
  const dir = { inode: toNumber(node.index), parent: toNumber(node.parent) };
  return buildDirectory(dir, entries, inodeSeed(rules.seed, dir.inode), rules);
}

export function writeContent(
  extents: readonly Extent[],
  blocks: readonly Buffer[],
  write: InodeTarget["write"],
): void {
  for (const { logical, physical, length } of extents) {
    for (let i = 0; i < length; i++) write(physical + i, blocks[logical + i] as Buffer);
  }
}

/** @param extents where the node's data or content lies in the image */
export function writeInode(
  node: Ext4Node,
  number: number,
  extents: Extent[],
  to: InodeTarget,
): void {
  const { inodes } = to;
  const { kind, metadata, device, target, linkCount: links } = node;
  const ownSeed = inodeSeed(to.seed, number);
  const start = inodes.dataAt(number);
  let blocks = extents.reduce((sum, { length }) => sum + length, 0);
  const sizeBytes = kind === "directory" ? blocks * BLOCK_BYTES : node.sizeBytes;
  let flags = kind === "directory" && blocks > 1 ? FLAG_INDEX : 0;
  if (device !== undefined) {
    inodes.bytes.set(deviceData(device.major, device.minor), start);
  } else if (target !== undefined && target.length < LONG_TARGET) {
    inodes.bytes.write(target, start, "latin1");
  } else if (kind !== "fifo" && kind !== "socket") {
    const root = { view: inodes.view, start };
    blocks += writeExtentTree(root, joinExtents(extents), ownSeed, (bytes) => {
      const block = to.takeBlock();
      to.write(block, bytes);
      return block;
    });
    flags |= FLAG_EXTENTS;
  }
  const { attributes, attributeBlock } = placeAttributes(metadata.xattrs, to);
  if (attributeBlock !== 0) blocks++;
  inodes.encode(
    { number, kind, metadata, links, sizeBytes, blocks, flags, attributeBlock, attributes },
    ownSeed,
  );
}

function placeAttributes(xattrs: ReadonlyMap<string, Uint8Array>, to: InodeTarget) {
  if (xattrs.size === 0) return NO_ATTRIBUTES;
  const { inode, block } = splitAttributes(parseAttributes(xattrs), INODE_ATTRIBUTE_BYTES);
  if (block.length === 0) return { attributes: inode, attributeBlock: 0 };
  const at = to.takeBlock();
  to.write(at, attributeBlock(block, at, to.seed));
  return { attributes: inode, attributeBlock: at };
}
