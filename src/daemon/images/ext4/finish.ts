/**
 * Writes everything that needs the complete tree: directories, inodes, journal, bitmaps,
 * descriptors.
 */
import { AppError, type ChunkManifest } from "../../../domain/core.ts";
import type { Allocator, Extent } from "./allocator.ts";
import type { ChunkSink } from "./chunk-sink.ts";
import { buildDirectory, type DirectoryEntry } from "./directory.ts";
import { joinExtents, writeExtentTree } from "./extents.ts";
import { FILE_TYPE, FLAG_EXTENTS, FLAG_INDEX, InodeTable, deviceData, inodeSeed } from "./inode.ts";
import {
  INODE_ATTRIBUTE_BYTES,
  BLOCKS_PER_GROUP,
  BLOCK_BYTES,
  FIRST_INODE,
  INODE_BYTES,
  JOURNAL_INODE,
  MAX_GROUPS,
  ROOT_INODE,
  computeGeometry,
  imageBytes,
  journalBlocks,
  type Geometry,
} from "../../../formats/ext4/layout.ts";
import { Ext4Node, directoryEntries } from "./node.ts";
import {
  computeChecksumSeed,
  encodeDescriptors,
  encodeSuperblock,
  journalSuperblock,
  superblockBlocks,
  type FilesystemIdentity,
  type GroupState,
} from "./superblock.ts";
import { attributeBlock, parseAttributes, splitAttributes } from "../../../formats/ext4/xattr.ts";

export interface FinishInput {
  readonly root: Ext4Node;
  readonly nodes: readonly Ext4Node[];
  readonly sink: ChunkSink;
  readonly allocator: Allocator;
  readonly identity: FilesystemIdentity;
  readonly freeBytes: number;
}

export interface Finished {
  readonly manifest: ChunkManifest;
  readonly dataBytes: number;
  readonly entries: number;
}

/** State that the steps of finishing share. */
interface Work {
  readonly allocator: Allocator;
  readonly placement: Placement;
  readonly inodes: InodeTable;
  /** Seeds of the checksums and of the directories' hashes. */
  readonly seed: number;
  readonly hashSeed: readonly number[];
  /** Places a block of metadata, and returns its number. */
  readonly addBlock: (bytes: Buffer) => number;
}

/** Collects blocks that lie after all data, so that they can be written in order. */
class Placement {
  readonly used: { start: number; length: number }[] = [];
  readonly #writes: { block: number; bytes: Buffer }[] = [];

  mark(start: number, length: number): void {
    const last = this.used.at(-1);
    if (last !== undefined && last.start + last.length === start) last.length += length;
    else this.used.push({ start, length });
  }

  write(block: number, bytes: Buffer): void {
    this.#writes.push({ block, bytes });
  }

  /** Writes all blocks in the order of their positions. */
  async flush(sink: ChunkSink): Promise<void> {
    this.#writes.sort((a, b) => a.block - b.block);
    for (const { block, bytes } of this.#writes) {
      sink.put(block * BLOCK_BYTES, bytes);
      const pressure = sink.pressure();
      if (pressure !== undefined) await pressure;
    }
  }
}

export async function finishImage(input: FinishInput): Promise<Finished> {
  const { allocator, sink, root } = input;
  await sink.clear(mergeRanges(allocator.freed));
  addLostAndFound(input);
  const live = input.nodes.filter((node) => node.linkCount > 0);
  root.number = ROOT_INODE;
  live.forEach((node, index) => (node.number = FIRST_INODE + index));
  const work = beginWork(input, FIRST_INODE + live.length - 1);
  const { placement, inodes, seed } = work;
  // Data and metadata never share a chunk.
  allocator.alignChunk();
  let dataBytes = 0;
  let entries = 0;
  [root].concat(live).forEach((node) => {
    if (node.kind === "file") dataBytes += node.sizeBytes;
    entries += node.children?.size ?? 0;
    writeNode(node, work);
  });
  const plan = planSize(input, FIRST_INODE + live.length);
  allocator.alignChunk();
  const journal = writeJournal(input, plan, work);
  writeGroups(input, plan, placement, {
    inodes,
    journal,
    seed,
    directories: countDirectories(root, live),
  });
  await placement.flush(sink);
  return { manifest: await sink.finish(plan.sizeBytes), dataBytes, entries };
}

function beginWork({ allocator, identity }: FinishInput, inodes: number): Work {
  const placement = new Placement();
  const words = Buffer.from(identity.hashSeed);
  return {
    allocator,
    placement,
    inodes: new InodeTable(inodes),
    seed: computeChecksumSeed(identity.uuid),
    hashSeed: [0, 4, 8, 12].map((at) => words.readUInt32LE(at)),
    addBlock(bytes) {
      const block = allocator.takeRun(1);
      placement.mark(block, 1);
      placement.write(block, bytes);
      return block;
    },
  };
}

/** Joins neighbours, so that a chunk of many released files need not be read to be cleared. */
function mergeRanges(freed: readonly { start: number; length: number }[]) {
  const ranges: { start: number; end: number }[] = [];
  for (const { start, length } of [...freed].sort((a, b) => a.start - b.start)) {
    const last = ranges.at(-1);
    const end = (start + length) * BLOCK_BYTES;
    if (last?.end === start * BLOCK_BYTES) last.end = end;
    else if (length > 0) ranges.push({ start: start * BLOCK_BYTES, end });
  }
  return ranges;
}

/** Creates the folder where e2fsck puts recovered files, unless the image has one. */
function addLostAndFound({ root, nodes }: FinishInput): void {
  if (directoryEntries(root).has("lost+found")) return;
  const node = new Ext4Node("directory", { ...root.metadata, mode: 0o700, xattrs: new Map() });
  node.linkCount = 2;
  node.parent = root;
  root.linkCount++;
  directoryEntries(root).set("lost+found", node);
  (nodes as Ext4Node[]).push(node);
}

const countDirectories = (root: Ext4Node, live: readonly Ext4Node[]): number[] =>
  [root, ...live].filter((node) => node.kind === "directory").map((node) => node.number);

/** Places the metadata of one inode, and encodes it. */
function writeNode(node: Ext4Node, work: Work): void {
  const { allocator, placement, inodes } = work;
  const { number, kind, metadata, device, target } = node;
  const ownSeed = inodeSeed(work.seed, number);
  let flags = 0;
  let { sizeBytes } = node;
  let blocks = 0;
  if (kind === "directory") {
    const built = directoryBlocks(node, ownSeed, work.hashSeed);
    node.extents = allocator.take(0, built.blocks.length);
    writeBlocks(node.extents, built.blocks, placement);
    sizeBytes = built.blocks.length * BLOCK_BYTES;
    flags |= built.indexed ? FLAG_INDEX : 0;
  } else if (target !== undefined && target.length >= 60) {
    node.extents = allocator.take(0, 1);
    const bytes = Buffer.alloc(BLOCK_BYTES);
    bytes.write(target, "latin1");
    writeBlocks(node.extents, [bytes], placement);
  }
  if (device !== undefined) {
    inodes.bytes.set(deviceData(device.major, device.minor), inodes.dataAt(number));
  } else if (target !== undefined && target.length < 60) {
    inodes.bytes.write(target, inodes.dataAt(number), "latin1");
  } else if (kind !== "fifo" && kind !== "socket") {
    blocks = writeExtents(number, node.extents, ownSeed, work);
    flags |= FLAG_EXTENTS;
  }
  const { attributes, attributeBlock } = placeAttributes(metadata.xattrs, work);
  if (attributeBlock !== 0) blocks++;
  const links = node.linkCount;
  inodes.encode(
    { number, kind, metadata, links, sizeBytes, blocks, flags, attributeBlock, attributes },
    ownSeed,
  );
}

/** Writes an inode's extent tree. Returns the number of blocks of data and tree. */
function writeExtents(number: number, extents: Extent[], ownSeed: number, work: Work): number {
  const root = { view: work.inodes.view, start: work.inodes.dataAt(number) };
  let blocks = writeExtentTree(root, joinExtents(extents), ownSeed, work.addBlock);
  extents.forEach(({ physical, length }) => {
    work.placement.mark(physical, length);
    blocks += length;
  });
  return blocks;
}

const NO_ATTRIBUTES = { attributes: [], attributeBlock: 0 };

function placeAttributes(xattrs: ReadonlyMap<string, Uint8Array>, work: Work) {
  if (xattrs.size === 0) return NO_ATTRIBUTES;
  const { inode, block } = splitAttributes(parseAttributes(xattrs), INODE_ATTRIBUTE_BYTES);
  if (block.length === 0) return { attributes: inode, attributeBlock: 0 };
  const at = work.allocator.takeRun(1);
  work.placement.mark(at, 1);
  work.placement.write(at, attributeBlock(block, at, work.seed));
  return { attributes: inode, attributeBlock: at };
}

function directoryBlocks(node: Ext4Node, seed: number, hashSeed: readonly number[]) {
  const entries: DirectoryEntry[] = [];
  directoryEntries(node).forEach((child, name) => {
    entries.push({ name, inode: child.number, type: FILE_TYPE[child.kind] });
  });
  const dir = { inode: node.number, parent: node.parent?.number ?? ROOT_INODE };
  return buildDirectory(dir, entries, seed, hashSeed);
}

function writeBlocks(
  extents: readonly Extent[],
  blocks: readonly Buffer[],
  placement: Placement,
): void {
  for (const { logical, physical, length } of extents) {
    for (let i = 0; i < length; i++) placement.write(physical + i, blocks[logical + i] as Buffer);
  }
}

interface Plan {
  readonly sizeBytes: number;
  readonly geometry: Geometry;
  readonly journalBlocks: number;
}

/** Returns the smallest allowed size into which everything fits. */
function planSize({ allocator, freeBytes }: FinishInput, inodes: number): Plan {
  let metadataBlocks = 0;
  for (let round = 0; round < 16; round++) {
    const usedBytes = (allocator.end + metadataBlocks) * BLOCK_BYTES;
    const sizeBytes = imageBytes({ usedBytes, freeBytes, inodes });
    const geometry = computeGeometry(sizeBytes, inodes);
    if (geometry.groups > MAX_GROUPS) {
      throw new AppError("image_too_large", `an image of ${sizeBytes} bytes has too many groups`, {
        meta: { size_bytes: sizeBytes, max_groups: MAX_GROUPS },
      });
    }
    const journal = journalBlocks(geometry.blocks);
    const need = journal + geometry.groups * (2 + geometry.inodeTableBlocks + 16);
    if (need <= metadataBlocks) return { sizeBytes, geometry, journalBlocks: journal };
    metadataBlocks = need;
  }
  throw new AppError("internal", "no suitable image size was found");
}

function writeJournal(input: FinishInput, plan: Plan, work: Work) {
  const extents = input.allocator.take(0, plan.journalBlocks);
  const first = extents[0] as Extent;
  work.placement.write(first.physical, journalSuperblock(plan.journalBlocks, input.identity.uuid));
  const ownSeed = inodeSeed(work.seed, JOURNAL_INODE);
  const sizeBytes = plan.journalBlocks * BLOCK_BYTES;
  work.inodes.encode(
    {
      number: JOURNAL_INODE,
      kind: "file",
      metadata: { ...input.root.metadata, mode: 0o600, uid: 0, gid: 0 },
      links: 1,
      sizeBytes,
      blocks: writeExtents(JOURNAL_INODE, extents, ownSeed, work),
      flags: FLAG_EXTENTS,
      ...NO_ATTRIBUTES,
    },
    ownSeed,
  );
  const at = work.inodes.dataAt(JOURNAL_INODE);
  return { data: work.inodes.bytes.subarray(at, at + 60), sizeBytes };
}

function setBits(bits: Buffer, start: number, length: number): void {
  const end = start + length;
  for (let bit = start; bit < end;) {
    const wholeBytes = bit % 8 === 0 ? (end - bit) >>> 3 : 0;
    const at = bit >>> 3;
    if (wholeBytes > 0) bits.fill(0xff, at, at + wholeBytes);
    else bits[at] = (bits[at] as number) | (1 << (bit & 7));
    bit += Math.max(wholeBytes * 8, 1);
  }
}

/** Bitmap of the used blocks of the whole image. */
function blockBits(geometry: Geometry, placement: Placement): Buffer {
  const bits = Buffer.alloc(geometry.groups * BLOCK_BYTES);
  for (const { start, length } of placement.used) setBits(bits, start, length);
  for (let group = 0; group < geometry.groups; group++) {
    setBits(bits, group * BLOCKS_PER_GROUP, superblockBlocks(group, geometry));
  }
  setBits(bits, geometry.blocks, geometry.groups * BLOCKS_PER_GROUP - geometry.blocks);
  return bits;
}

const zeroBits = (bytes: Buffer): number => {
  let ones = 0;
  for (const word of new Int32Array(bytes.buffer, bytes.byteOffset, bytes.length / 4)) {
    if (word === -1) ones += 32;
    else for (let bits = word; bits !== 0; bits &= bits - 1) ones++;
  }
  return bytes.length * 8 - ones;
};

function writeGroups(
  { allocator, identity }: FinishInput,
  { geometry }: Plan,
  placement: Placement,
  content: {
    inodes: InodeTable;
    journal: { data: Buffer; sizeBytes: number };
    seed: number;
    directories: readonly number[];
  },
): void {
  const { groups: count, inodesPerGroup, inodeTableBlocks } = geometry;
  allocator.alignChunk();
  const take = (blocks: number) =>
    Array.from({ length: count }, () => {
      const start = allocator.takeRun(blocks);
      placement.mark(start, blocks);
      return start;
    });
  const blockBitmaps = take(1);
  const inodeBitmaps = take(1);
  const tables = take(inodeTableBlocks);
  const bits = blockBits(geometry, placement);
  const groups = tables.map((table, index): GroupState => {
    const firstInode = index * inodesPerGroup + 1;
    const used = Math.min(Math.max(content.inodes.count - firstInode + 1, 0), inodesPerGroup);
    const inodeBitmap = Buffer.alloc(BLOCK_BYTES);
    setBits(inodeBitmap, 0, used);
    setBits(inodeBitmap, inodesPerGroup, BLOCK_BYTES * 8 - inodesPerGroup);
    const start = (firstInode - 1) * INODE_BYTES;
    const bytes = content.inodes.bytes.subarray(start, start + used * INODE_BYTES);
    if (bytes.length > 0) placement.write(table, bytes);
    const blockBitmap = bits.subarray(index * BLOCK_BYTES, (index + 1) * BLOCK_BYTES);
    placement.write(blockBitmaps[index] as number, blockBitmap);
    placement.write(inodeBitmaps[index] as number, inodeBitmap);
    return {
      blockBitmapBlock: blockBitmaps[index] as number,
      inodeBitmapBlock: inodeBitmaps[index] as number,
      inodeTableBlock: table,
      blockBitmap,
      inodeBitmap,
      freeBlocks: zeroBits(blockBitmap),
      usedInodes: used,
      directories: content.directories.filter(
        (inode) => inode >= firstInode && inode < firstInode + inodesPerGroup,
      ).length,
    };
  });
  writeSuperblocks(groups, geometry, placement, { identity, ...content });
}

function writeSuperblocks(
  groups: readonly GroupState[],
  geometry: Geometry,
  placement: Placement,
  content: {
    identity: FilesystemIdentity;
    journal: { data: Buffer; sizeBytes: number };
    seed: number;
  },
): void {
  const descriptors = Buffer.alloc(geometry.descriptorBlocks * BLOCK_BYTES);
  descriptors.set(encodeDescriptors(groups, geometry.inodesPerGroup, content.seed));
  const fields = {
    identity: content.identity,
    geometry,
    freeBlocks: groups.reduce((sum, group) => sum + group.freeBlocks, 0),
    freeInodes: groups.reduce((sum, group) => sum + geometry.inodesPerGroup - group.usedInodes, 0),
    journalData: content.journal.data,
    journalBytes: content.journal.sizeBytes,
    writtenKib: 0,
  };
  for (let group = 0; group < geometry.groups; group++) {
    if (superblockBlocks(group, geometry) === 0) continue;
    const block = Buffer.alloc(BLOCK_BYTES);
    // The first 1024 bytes of group 0 belong to the boot sector.
    block.set(encodeSuperblock(fields, group), group === 0 ? 1_024 : 0);
    placement.write(group * BLOCKS_PER_GROUP, block);
    placement.write(group * BLOCKS_PER_GROUP + 1, descriptors);
  }
}
