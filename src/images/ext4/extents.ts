/**
 * Encodes extent trees (ext4 "Extent Tree"): up to four extents in the inode, otherwise in leaves
 * below index blocks.
 */
import { crc32c } from "../../domain/core.ts";
import type { Extent } from "./allocator.ts";
import { BLOCK_BYTES } from "../../formats/ext4/layout.ts";

const MAGIC = 0xf30a;
const ENTRY_BYTES = 12;
const PER_BLOCK = Math.floor((BLOCK_BYTES - ENTRY_BYTES - 4) / ENTRY_BYTES);
const IN_INODE = 4;

interface Child {
  readonly logical: number;
  readonly block: number;
}

/** Location of a node of the tree: i_block of the inode, or a block. */
interface Target {
  readonly view: DataView;
  readonly start: number;
}

function header({ view, start }: Target, entries: number, max: number, depth: number): void {
  view.setUint16(start, MAGIC, true);
  view.setUint16(start + 2, entries, true);
  view.setUint16(start + 4, max, true);
  view.setUint16(start + 6, depth, true);
}

function writeLeaf(target: Target, extents: readonly Extent[], max: number): void {
  header(target, extents.length, max, 0);
  const { view, start } = target;
  extents.forEach(({ logical, physical, length }, index) => {
    const at = start + ENTRY_BYTES * (index + 1);
    view.setUint32(at, logical, true);
    view.setUint16(at + 4, length, true);
    view.setUint16(at + 6, physical / 2 ** 32, true);
    view.setUint32(at + 8, physical, true);
  });
}

function writeIndex(target: Target, children: readonly Child[], max: number, depth: number): void {
  header(target, children.length, max, depth);
  const { view, start } = target;
  children.forEach(({ logical, block }, index) => {
    const at = start + ENTRY_BYTES * (index + 1);
    view.setUint32(at, logical, true);
    view.setUint32(at + 4, block, true);
    view.setUint16(at + 8, block / 2 ** 32, true);
  });
}

const inPieces = <T>(items: readonly T[], size: number): T[][] =>
  Array.from({ length: Math.ceil(items.length / size) }, (_, index) =>
    items.slice(index * size, (index + 1) * size),
  );

/** Joins extents that are adjacent on the disk and in the file, up to the longest possible one. */
export function joinExtents(extents: Extent[]): Extent[] {
  if (extents.length < 2) return extents;
  const joined: Extent[] = [];
  for (const extent of extents) {
    const last = joined.at(-1);
    if (
      last !== undefined &&
      last.logical + last.length === extent.logical &&
      last.physical + last.length === extent.physical &&
      last.length + extent.length <= 32_768
    ) {
      joined[joined.length - 1] = { ...last, length: last.length + extent.length };
    } else joined.push(extent);
  }
  return joined;
}

/**
 * @param inodeSeed checksum seed of the inode (ext4 "Checksums")
 * @param addBlock places a block of the tree, and returns its number
 * @returns the number of such blocks
 */
export function writeExtentTree(
  root: Target,
  extents: readonly Extent[],
  inodeSeed: number,
  addBlock: (bytes: Buffer) => number,
): number {
  if (extents.length <= IN_INODE) {
    writeLeaf(root, extents, IN_INODE);
    return 0;
  }
  let blocks = 0;
  const seal = (logical: number, fill: (block: Target) => void): Child => {
    const bytes = Buffer.alloc(BLOCK_BYTES);
    fill({ view: new DataView(bytes.buffer), start: bytes.byteOffset });
    const tail = ENTRY_BYTES * (PER_BLOCK + 1);
    bytes.writeUInt32LE(crc32c(inodeSeed, bytes, 0, tail), tail);
    blocks++;
    return { logical, block: addBlock(bytes) };
  };
  let children = inPieces(extents, PER_BLOCK).map((piece) =>
    seal((piece[0] as Extent).logical, (block) => writeLeaf(block, piece, PER_BLOCK)),
  );
  let depth = 1;
  for (; children.length > IN_INODE; depth++) {
    children = inPieces(children, PER_BLOCK).map((piece) =>
      seal((piece[0] as Child).logical, (block) => writeIndex(block, piece, PER_BLOCK, depth)),
    );
  }
  writeIndex(root, children, IN_INODE, depth);
  return blocks;
}
