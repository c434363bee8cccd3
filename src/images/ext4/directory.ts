/**
 * Encodes directories: as a list if one block is enough, otherwise as a hash tree (ext4 "Hash Tree
 * Directories"). Finding a name in a folder of 100,000 files then takes three blocks.
 */
import assert from "node:assert";
import { crc32c } from "../../domain/core.ts";
import { halfMd4 } from "./half-md4.ts";
import { BLOCK_BYTES } from "../../formats/ext4/layout.ts";

const TAIL_BYTES = 12;
const SPACE = BLOCK_BYTES - TAIL_BYTES;
const ROOT_LIMIT = (BLOCK_BYTES - 32) / 8 - 1;
const NODE_LIMIT = (BLOCK_BYTES - 8) / 8 - 1;
/**
 * Leaves of a hash tree are not filled completely, so that a guest can add names without splitting
 * them.
 */
const LEAF_FILL = Math.floor(SPACE * 0.85);

export interface DirectoryEntry {
  /** A byte string. */
  readonly name: string;
  readonly inode: number;
  /** File type of the entry: 1 file, 2 directory, 3 and 4 devices, 5 fifo, 6 socket, 7 symlink. */
  readonly type: number;
}

interface Hashed extends DirectoryEntry {
  readonly hash: number;
}

/** Blocks are cut from larger buffers, because an allocation costs more than to fill a block. */
const POOL_BYTES = 64 * BLOCK_BYTES;
let pool = Buffer.alloc(0);

function takeBlock(): Buffer {
  if (pool.length === 0) pool = Buffer.alloc(POOL_BYTES);
  const block = pool.subarray(0, BLOCK_BYTES);
  pool = pool.subarray(BLOCK_BYTES);
  return block;
}

const entryBytes = (name: string): number => 8 + ((name.length + 3) & ~3);

/** Writes single bytes, because Buffer's methods take longer to check their arguments. */
function writeEntry(block: Buffer, at: number, entry: DirectoryEntry, length: number): void {
  const { inode, name } = entry;
  for (let i = 0; i < 4; i++) block[at + i] = inode >>> (8 * i);
  block[at + 4] = length;
  block[at + 5] = length >>> 8;
  block[at + 6] = name.length;
  block[at + 7] = entry.type;
  for (let i = 0; i < name.length; i++) block[at + 8 + i] = name.charCodeAt(i);
}

/** Encodes the entries of one block. The last entry extends to the checksum at the end. */
function leafBlock(entries: readonly DirectoryEntry[], seed: number): Buffer {
  const block = takeBlock();
  let at = 0;
  entries.forEach((entry, index) => {
    const length = index === entries.length - 1 ? SPACE - at : entryBytes(entry.name);
    writeEntry(block, at, entry, length);
    at += length;
  });
  if (entries.length === 0) block.writeUInt16LE(SPACE, 4);
  block.writeUInt16LE(TAIL_BYTES, SPACE + 4);
  block.writeUInt8(0xde, SPACE + 7);
  block.writeUInt32LE(crc32c(seed, block, 0, SPACE), SPACE + 8);
  return block;
}

const dots = (inode: number, parent: number): DirectoryEntry[] => [
  { name: ".", inode, type: 2 },
  { name: "..", inode: parent, type: 2 },
];

/** Splits the entries, in order, into blocks with `fill` bytes of entries each. */
function pack<T extends DirectoryEntry>(entries: readonly T[], fill: number): T[][] {
  const blocks: T[][] = [[]];
  let used = 0;
  for (const entry of entries) {
    const need = entryBytes(entry.name);
    if (used + need > fill) {
      blocks.push([]);
      used = 0;
    }
    (blocks.at(-1) as T[]).push(entry);
    used += need;
  }
  return blocks;
}

/** Distributes entries, which are sorted by their hashes, to the leaves of a hash tree. */
export type SplitLeaves = (entries: Hashed[]) => Hashed[][];

export const splitInOrder: SplitLeaves = (entries) => pack(entries, LEAF_FILL);

/** Halves the range of hashes until each part fits, so that a new name changes only its own leaf. */
export function splitByHash(entries: Hashed[], bit = 31): Hashed[][] {
  if (entries.length === 0) return [];
  const bytes = entries.reduce((sum, { name }) => sum + entryBytes(name), 0);
  if (bytes <= SPACE || bit < 0) return pack(entries, SPACE);
  const middle = entries.findLastIndex(({ hash }) => ((hash >>> bit) & 1) === 0) + 1;
  const halves = [entries.slice(0, middle), entries.slice(middle)];
  return halves.flatMap((half) => splitByHash(half, bit - 1));
}

/**
 * Writes the index entries of a tree block from `start` on. Limit and count take the place of the
 * first entry's hash.
 */
function writeIndexEntries(
  block: Buffer,
  start: number,
  limit: number,
  children: readonly { hash: number; block: number }[],
  seed: number,
): void {
  assert(children.length <= limit, "a block of the directory's index holds all its entries");
  children.forEach((child, index) => {
    if (index > 0) block.writeUInt32LE(child.hash, start + index * 8);
    block.writeUInt32LE(child.block, start + index * 8 + 4);
  });
  block.writeUInt16LE(limit, start);
  block.writeUInt16LE(children.length, start + 2);
  const tail = start + limit * 8;
  const covered = crc32c(seed, block, 0, start + children.length * 8);
  block.writeUInt32LE(crc32c(covered, Buffer.alloc(8)), tail + 4);
}

/** First hash of each leaf. The lowest bit is set if the previous leaf ends with the same hash. */
function leafKeys(leaves: readonly Hashed[][], firstBlock: number) {
  return leaves.map((leaf, index) => {
    const hash = (leaf[0] as Hashed).hash;
    const before = leaves[index - 1]?.at(-1)?.hash;
    return { hash: before === hash ? hash + 1 : hash, block: firstBlock + index };
  });
}

function treeRoot(
  dir: { inode: number; parent: number },
  levels: number,
  children: readonly { hash: number; block: number }[],
  seed: number,
): Buffer {
  const root = Buffer.alloc(BLOCK_BYTES);
  const [self, up] = dots(dir.inode, dir.parent) as [DirectoryEntry, DirectoryEntry];
  writeEntry(root, 0, self, 12);
  writeEntry(root, 12, up, BLOCK_BYTES - 12);
  root.writeUInt8(1, 28); // half MD4; signedness is in the superblock's flags
  root.writeUInt8(8, 29);
  root.writeUInt8(levels, 30);
  writeIndexEntries(root, 32, ROOT_LIMIT, children, seed);
  return root;
}

function treeNode(children: readonly { hash: number; block: number }[], seed: number): Buffer {
  const node = Buffer.alloc(BLOCK_BYTES);
  node.writeUInt16LE(BLOCK_BYTES, 4);
  writeIndexEntries(node, 8, NODE_LIMIT, children, seed);
  return node;
}

/**
 * Returns the directory's blocks in logical order. Several blocks form a hash tree.
 * @param seed checksum seed of the directory's inode
 */
export function buildDirectory(
  dir: { inode: number; parent: number },
  entries: readonly DirectoryEntry[],
  seed: number,
  { hashSeed, splitLeaves }: { hashSeed: readonly number[]; splitLeaves: SplitLeaves },
): Buffer[] {
  const all = [...dots(dir.inode, dir.parent), ...entries];
  const need = all.reduce((sum, entry) => sum + entryBytes(entry.name), 0);
  if (need <= SPACE) return [leafBlock(all, seed)];

  const hashed = entries
    .map(({ name, inode, type }): Hashed => ({ name, inode, type, hash: halfMd4(name, hashSeed) }))
    .sort((a, b) => a.hash - b.hash || (a.name < b.name ? -1 : 1));
  const leaves = splitLeaves(hashed);
  const bodies = leaves.map((leaf) => leafBlock(leaf, seed));
  if (leaves.length <= ROOT_LIMIT) {
    const root = treeRoot(dir, 0, leafKeys(leaves, 1), seed);
    return [root, ...bodies];
  }
  const count = Math.ceil(leaves.length / NODE_LIMIT);
  const keys = leafKeys(leaves, 1 + count);
  const nodes = Array.from({ length: count }, (_, index) =>
    keys.slice(index * NODE_LIMIT, (index + 1) * NODE_LIMIT),
  );
  const top = nodes.map((node, index) => ({ hash: node[0]?.hash ?? 0, block: 1 + index }));
  const root = treeRoot(dir, 1, top, seed);
  return [root, ...nodes.map((node) => treeNode(node, seed)), ...bodies];
}
