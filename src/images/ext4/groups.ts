/**
 * Completes an image whose nodes are encoded: chooses its size, and writes the journal, bitmaps,
 * descriptors and superblocks.
 */
import { hash } from "node:crypto";
import { AppError, viewEncodedManifest, type ChunkManifest } from "../../domain/core.ts";
import {
  BLOCKS_PER_GROUP,
  BLOCK_BYTES,
  CHUNK_BLOCKS,
  INODE_BYTES,
  JOURNAL_INODE,
  MAX_GROUPS,
  computeGeometry,
  imageBytes,
  journalBlocks,
  type Geometry,
} from "../../formats/ext4/layout.ts";
import type { NodeMetadata } from "../rootfs-tree.ts";
import { Allocator, type Extent } from "./allocator.ts";
import type { ChunkSink } from "./chunk-sink.ts";
import { FILE_TYPE, type InodeTable } from "./inode.ts";
import { writeInode } from "./node-blocks.ts";
import { Ext4Node } from "./node.ts";
import { Placement } from "./placement.ts";
import {
  encodeDescriptors,
  encodeSuperblock,
  journalSuperblock,
  superblockBlocks,
  type FilesystemIdentity,
  type GroupState,
} from "./superblock.ts";

export interface Ext4Result {
  /** `sha256:<hex>` of the encoded chunk manifest. */
  readonly digest: string;
  readonly manifest: ChunkManifest;
  readonly sizeBytes: number;
  /** Total size of regular files. */
  readonly dataBytes: number;
  /** Number of directory entries. */
  readonly entries: number;
}

interface GroupsInput extends Pick<Ext4Result, "dataBytes" | "entries"> {
  readonly sink: ChunkSink;
  readonly placement: Placement;
  /** A bitmap of used blocks, in addition to the blocks that `placement` has marked. */
  readonly usedBlocks?: Buffer;
  readonly identity: FilesystemIdentity;
  readonly seed: number;
  readonly freeBytes: number;
  readonly rootMetadata: NodeMetadata;
  /** Receives the journal's inode. */
  readonly inodes: InodeTable;
  /** The `FILE_TYPE` of each inode from number 1 on, and 0 for a free inode. */
  readonly types: Uint8Array;
  /** Makes each inode table consist of whole chunks. */
  readonly alignsTables: boolean;
  /** Puts `count` inodes at a block, after skipping the first `skipped` inodes of the image. */
  readonly placeInodes: (block: number, skipped: number, count: number) => void;
}

/** The beginning of `types`: the reserved inodes, of which the second is the root. */
export const RESERVED_TYPES: readonly number[] = [1, FILE_TYPE.directory, 1, 1, 1, 1, 1, 1, 1, 1];

/** @throws AppError image_too_large, disk_space_low */
export async function finishGroups(input: GroupsInput): Promise<Ext4Result> {
  const { placement, sink, identity, seed, dataBytes, entries } = input;
  const plan = planSize(input);
  const { geometry, sizeBytes } = plan;
  const journal = writeJournal(input, plan);
  writeSuperblocks(writeGroups(input, geometry), geometry, placement, { identity, journal, seed });
  await placement.flush(sink);
  const manifest = await sink.finish(sizeBytes);
  const digest = `sha256:${hash("sha256", viewEncodedManifest(manifest))}`;
  return { digest, manifest, sizeBytes, dataBytes, entries };
}

interface Plan {
  readonly sizeBytes: number;
  readonly geometry: Geometry;
  readonly journalBlocks: number;
}

/** Returns the smallest allowed size into which everything fits. */
function planSize({ placement, freeBytes, types, alignsTables }: GroupsInput): Plan {
  const { allocator } = placement;
  const inodes = types.length + 1;
  let metadataBlocks = 0;
  for (let round = 0; round < 16; round++) {
    const usedBytes = (allocator.end + metadataBlocks) * BLOCK_BYTES;
    const sizeBytes = imageBytes({ usedBytes, freeBytes, inodes });
    const smallest = computeGeometry(sizeBytes, inodes);
    const geometry = alignsTables ? roundTables(smallest) : smallest;
    if (geometry.groups > MAX_GROUPS) {
      throw new AppError("image_too_large", `an image of ${sizeBytes} bytes has too many groups`, {
        meta: { size_bytes: sizeBytes, max_groups: MAX_GROUPS },
      });
    }
    const journal = journalBlocks(geometry.blocks);
    const need = alignsTables
      ? measureAligned(allocator, geometry, journal)
      : journal + geometry.groups * (2 + geometry.inodeTableBlocks + 16);
    if (need <= metadataBlocks) return { sizeBytes, geometry, journalBlocks: journal };
    metadataBlocks = need;
  }
  throw new AppError("internal", "no suitable image size was found");
}

function roundTables(geometry: Geometry): Geometry {
  const inodeTableBlocks = Math.ceil(geometry.inodeTableBlocks / CHUNK_BLOCKS) * CHUNK_BLOCKS;
  const inodesPerGroup = (inodeTableBlocks * BLOCK_BYTES) / INODE_BYTES;
  return { ...geometry, inodeTableBlocks, inodesPerGroup };
}

/** Counts the blocks of the journal and the groups, with the gaps between them. */
function measureAligned(allocator: Allocator, geometry: Geometry, journal: number): number {
  const trial = new Allocator();
  trial.position = allocator.position;
  trial.alignChunk();
  trial.take(0, journal);
  placeGroups(new Placement(trial), geometry, true);
  return trial.end - allocator.end;
}

function writeJournal(input: GroupsInput, plan: Plan) {
  const { placement, inodes, seed } = input;
  const { allocator, take, write } = placement;
  allocator.alignChunk();
  const extents = allocator.take(0, plan.journalBlocks);
  for (const { physical, length } of extents) placement.mark(physical, length);
  const first = extents[0] as Extent;
  write(first.physical, journalSuperblock(plan.journalBlocks, input.identity.uuid));
  const metadata = { ...input.rootMetadata, mode: 0o600, uid: 0, gid: 0, xattrs: new Map() };
  const node = new Ext4Node("file", metadata);
  node.linkCount = 1;
  node.sizeBytes = plan.journalBlocks * BLOCK_BYTES;
  writeInode(node, JOURNAL_INODE, extents, { inodes, seed, takeBlock: take, write });
  const at = inodes.dataAt(JOURNAL_INODE);
  return { data: inodes.bytes.subarray(at, at + 60), sizeBytes: node.sizeBytes };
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
function blockBits(geometry: Geometry, { placement, usedBlocks }: GroupsInput): Buffer {
  const bits = Buffer.alloc(geometry.groups * BLOCK_BYTES);
  usedBlocks?.copy(bits);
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

function placeGroups(placement: Placement, geometry: Geometry, alignsTables: boolean) {
  const take = (blocks: number) =>
    Array.from({ length: geometry.groups }, () => placement.take(blocks));
  placement.allocator.alignChunk();
  const blockBitmaps = take(1);
  const inodeBitmaps = take(1);
  if (alignsTables) placement.allocator.alignChunk();
  return { blockBitmaps, inodeBitmaps, tables: take(geometry.inodeTableBlocks) };
}

/** @param types those of one group's inodes */
function describeInodes(types: Uint8Array, inodesPerGroup: number) {
  const inodeBitmap = Buffer.alloc(BLOCK_BYTES);
  let usedInodes = 0;
  let directories = 0;
  for (let at = 0; at < types.length; at++) {
    if (types[at] === 0) continue;
    inodeBitmap[at >>> 3] = (inodeBitmap[at >>> 3] as number) | (1 << (at & 7));
    usedInodes++;
    if (types[at] === FILE_TYPE.directory) directories++;
  }
  setBits(inodeBitmap, inodesPerGroup, BLOCK_BYTES * 8 - inodesPerGroup);
  return { inodeBitmap, usedInodes, directories, unusedInodes: inodesPerGroup - types.length };
}

function writeGroups(input: GroupsInput, geometry: Geometry): GroupState[] {
  const { placement, alignsTables } = input;
  const { inodesPerGroup } = geometry;
  const { blockBitmaps, inodeBitmaps, tables } = placeGroups(placement, geometry, alignsTables);
  const bits = blockBits(geometry, input);
  return tables.map((table, index): GroupState => {
    const skipped = index * inodesPerGroup;
    const types = input.types.subarray(skipped, skipped + inodesPerGroup);
    if (types.length > 0) input.placeInodes(table, skipped, types.length);
    const inodes = describeInodes(types, inodesPerGroup);
    const blockBitmap = bits.subarray(index * BLOCK_BYTES, (index + 1) * BLOCK_BYTES);
    placement.write(blockBitmaps[index] as number, blockBitmap);
    placement.write(inodeBitmaps[index] as number, inodes.inodeBitmap);
    return {
      blockBitmapBlock: blockBitmaps[index] as number,
      inodeBitmapBlock: inodeBitmaps[index] as number,
      inodeTableBlock: table,
      blockBitmap,
      freeBlocks: zeroBits(blockBitmap),
      ...inodes,
    };
  });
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
