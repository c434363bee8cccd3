/** Sizes and offsets that don't depend on the image's content. */
export const BLOCK_BYTES = 4_096;
export const BLOCKS_PER_GROUP = 32_768;
export const INODE_BYTES = 256;
/** Fields of an inode beyond its first 128 bytes. Extended attributes have the rest. */
export const EXTRA_BYTES = 32;
export const ATTRIBUTES_START = 128 + EXTRA_BYTES;
export const INODE_ATTRIBUTE_BYTES = INODE_BYTES - ATTRIBUTES_START;
export const DESCRIPTOR_BYTES = 64;
export const CHUNK_BLOCKS = 16;
export const ROOT_INODE = 2;
export const JOURNAL_INODE = 8;
export const FIRST_INODE = 11;
/**
 * Blocks reserved at the start of group 0 and of the groups with a backup: one for the superblock
 * and 31 for group descriptors. This limits an image to 1984 groups or 248 GiB.
 */
export const RESERVED_BLOCKS = 2 * CHUNK_BLOCKS;
export const MAX_GROUPS = (RESERVED_BLOCKS - 1) * (BLOCK_BYTES / DESCRIPTOR_BYTES);

const MIB = 1024 ** 2;
const SIZE_STEP = 16 * MIB;
const MAX_INODES_PER_GROUP = BLOCK_BYTES * 8;

export const blocksFor = (bytes: number): number => Math.ceil(bytes / BLOCK_BYTES);

/**
 * Reports whether the group has a copy of the superblock: 0, 1 and the powers of 3, 5 and 7
 * (feature sparse_super).
 */
export function hasSuperblock(group: number): boolean {
  if (group <= 1) return true;
  for (const base of [3, 5, 7]) {
    let power = base;
    while (power < group) power *= base;
    if (power === group) return true;
  }
  return false;
}

/**
 * Size of the image: what is used, including the file system's own data, and the requested free
 * space, rounded up to a multiple of 16 MiB.
 */
export function imageBytes(input: {
  usedBytes: number;
  freeBytes: number;
  inodes: number;
}): number {
  // A group's bitmap limits its number of inodes, so many empty files need many groups.
  const groups = Math.ceil((input.inodes * 1.25) / MAX_INODES_PER_GROUP);
  const least = Math.max(
    input.usedBytes + input.freeBytes,
    // The last group may be a short one.
    (groups - 1) * BLOCKS_PER_GROUP * BLOCK_BYTES + SIZE_STEP,
  );
  return Math.ceil(least / SIZE_STEP) * SIZE_STEP;
}

export interface Geometry {
  readonly blocks: number;
  readonly groups: number;
  readonly descriptorBlocks: number;
  readonly inodesPerGroup: number;
  readonly inodeTableBlocks: number;
}

/**
 * Provides one inode per 16 KiB, like mke2fs, but at least half as many again as the image uses.
 */
export function computeGeometry(sizeBytes: number, usedInodes: number): Geometry {
  const blocks = sizeBytes / BLOCK_BYTES;
  const groups = Math.ceil(blocks / BLOCKS_PER_GROUP);
  const wanted = Math.max(Math.ceil(sizeBytes / 16_384), Math.ceil(usedInodes * 1.5));
  const perBlock = BLOCK_BYTES / INODE_BYTES;
  const inodeTableBlocks = Math.ceil(Math.min(wanted / groups, MAX_INODES_PER_GROUP) / perBlock);
  return {
    blocks,
    groups,
    descriptorBlocks: Math.ceil((groups * DESCRIPTOR_BYTES) / BLOCK_BYTES),
    inodesPerGroup: inodeTableBlocks * perBlock,
    inodeTableBlocks,
  };
}

/** Size of the journal in blocks, by the rule of mke2fs. */
export function journalBlocks(blocks: number): number {
  if (blocks < 262_144) return 4_096;
  if (blocks < 524_288) return 8_192;
  if (blocks < 4_194_304) return 16_384;
  return 32_768;
}
