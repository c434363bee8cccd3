/**
 * Reads folders and files of an ext4 filesystem whose journal is clean. A guest has written it, so
 * nothing in it is trusted: every reader is bounded by the size of the file. Checksums are not
 * verified.
 */
import type { NodeKind, NodeMetadata, ReadableTree, TreeNode } from "../rootfs-tree.ts";

/** Reads bytes of the filesystem; fewer at its end. */
export type ReadAt = (position: number, length: number) => Buffer;

const SUPERBLOCK_AT = 1_024;
const MAGIC = 0xef53;
const EXTENT_MAGIC = 0xf30a;
const ROOT_INODE = 2;
/** filetype, extents, 64bit, flex_bg, csum_seed and largedir. Others change where data lies. */
const READABLE_FEATURES = 0x2 | 0x40 | 0x80 | 0x200 | 0x2000 | 0x4000;
const FEATURE_64BIT = 0x80;
const FLAG_EXTENTS = 0x80000;
const INODE_HEAD_BYTES = 128;
const DATA = { at: 40, bytes: 60 } as const;
const EXTENT_BYTES = 12;
const MAX_EXTENT_DEPTH = 5;
/** A longer extent is allocated but not written, and reads as zeros. */
const MAX_WRITTEN_BLOCKS = 32_768;
/** A folder begins with the entries `.` and `..`. */
const DOT_ENTRY_BYTES = 12;
/** Those of 16 TiB. */
const MAX_GROUPS = 131_072;
const MAX_LINK_BYTES = 4_096;
/** Far above a folder of a million files. */
const MAX_FOLDER_BYTES = 256 * 1024 ** 2;

const KINDS: Readonly<Record<number, NodeKind>> = {
  0x1: "fifo",
  0x2: "chardev",
  0x4: "directory",
  0x6: "blockdev",
  0x8: "file",
  0xa: "symlink",
  0xc: "socket",
};
const NO_XATTRS: NodeMetadata["xattrs"] = new Map();

interface Inode extends TreeNode {
  readonly number: number;
  readonly flags: number;
  /** i_block: the root of the extent tree, or a short link's target. */
  readonly data: Buffer;
  children?: Map<string, Inode>;
}

interface Extent {
  readonly logical: number;
  readonly physical: number;
  readonly length: number;
}

const damaged = (what: string): Error => new Error(`the filesystem is damaged: ${what}`);

export class Ext4Reader implements ReadableTree {
  readonly root: Inode;
  readonly #readAt: ReadAt;
  readonly #blockBytes: number;
  readonly #inodeBytes: number;
  readonly #inodesPerGroup: number;
  readonly #inodeCount: number;
  readonly #descriptors: { readonly at: number; readonly bytes: number };
  /** Positions of the groups' inode tables. */
  readonly #tables = new Map<number, number>();
  readonly #inodes = new Map<number, Inode>();
  /** Each block of folders is read once, so that loops and shared blocks end the reading. */
  readonly #folderBlocks = new Set<number>();

  /** @throws Error if it is no ext4 filesystem, or has features that this reader lacks */
  constructor(readAt: ReadAt) {
    this.#readAt = readAt;
    const head = this.read(SUPERBLOCK_AT, 1_024);
    if (head.readUInt16LE(56) !== MAGIC) throw new Error("the filesystem is not ext4");
    const features = head.readUInt32LE(96);
    if ((features & ~READABLE_FEATURES) !== 0) {
      throw new Error(`the filesystem has features that are not read: 0x${features.toString(16)}`);
    }
    this.#blockBytes = 1_024 * 2 ** head.readUInt32LE(24);
    this.#inodeBytes = head.readUInt16LE(88);
    this.#inodeCount = head.readUInt32LE(0);
    this.#inodesPerGroup = head.readUInt32LE(40);
    const bytes = (features & FEATURE_64BIT) === 0 ? 32 : head.readUInt16LE(254);
    if (this.#blockBytes > 65_536 || this.#inodesPerGroup === 0 || bytes < 32) {
      throw damaged("its superblock has invalid sizes");
    }
    this.#descriptors = { at: (head.readUInt32LE(20) + 1) * this.#blockBytes, bytes };
    this.root = this.#inode(ROOT_INODE);
    if (this.root.kind !== "directory") throw damaged("its root is no folder");
  }

  child(directory: TreeNode, name: string): TreeNode | undefined {
    return this.#list(directory as Inode).get(name);
  }

  children(directory: TreeNode): IterableIterator<readonly [string, TreeNode]> {
    return this.#list(directory as Inode).entries();
  }

  async readFile(node: TreeNode, part = { start: 0, length: node.sizeBytes }): Promise<Uint8Array> {
    return this.#content(node as Inode, part.start, part.length);
  }

  numberOf = (node: TreeNode): number => (node as Inode).number;

  /** Returns the number of the folder above a folder. The root is its own. */
  findParent(number: number): number {
    const entries = this.#content(this.#readInode(number), 0, 2 * DOT_ENTRY_BYTES);
    return entries.readUInt32LE(DOT_ENTRY_BYTES);
  }

  /** Lists the groups' inode tables, each with the number of its first inode. */
  listInodeTables(): { first: number; count: number; position: number; inodeBytes: number }[] {
    const [count, inodeBytes] = [this.#inodesPerGroup, this.#inodeBytes];
    const length = Math.ceil(this.#inodeCount / count);
    if (length > MAX_GROUPS || inodeBytes < INODE_HEAD_BYTES) {
      throw damaged("its superblock has invalid sizes");
    }
    return Array.from({ length }, (_, group) => ({
      first: group * count + 1,
      count,
      position: this.#tableAt(group),
      inodeBytes,
    }));
  }

  read(position: number, length: number): Buffer {
    const bytes = Number.isSafeInteger(position) ? this.#readAt(position, length) : undefined;
    if (bytes?.length !== length) throw damaged("it names a block beyond its end");
    return bytes;
  }

  #tableAt(group: number): number {
    const known = this.#tables.get(group);
    if (known !== undefined) return known;
    const { at, bytes } = this.#descriptors;
    const descriptor = this.read(at + group * bytes, bytes);
    const high = bytes >= 64 ? descriptor.readUInt32LE(40) : 0;
    const position = (high * 2 ** 32 + descriptor.readUInt32LE(8)) * this.#blockBytes;
    this.#tables.set(group, position);
    return position;
  }

  #inode(number: number): Inode {
    const known = this.#inodes.get(number);
    if (known?.kind === "directory") throw damaged("a folder has two names");
    const inode = known ?? this.#readInode(number);
    this.#inodes.set(number, inode);
    return inode;
  }

  #readInode(number: number): Inode {
    const table = this.#tableAt(Math.floor((number - 1) / this.#inodesPerGroup));
    const at = table + ((number - 1) % this.#inodesPerGroup) * this.#inodeBytes;
    const bytes = this.read(at, INODE_HEAD_BYTES);
    const mode = bytes.readUInt16LE(0);
    const kind = KINDS[mode >> 12];
    if (kind === undefined) throw damaged(`inode ${number} has no type`);
    const inode: Omit<Inode, "target"> & { target?: string } = {
      number,
      kind,
      metadata: {
        mode: mode & 0o7777,
        uid: bytes.readUInt16LE(120) * 2 ** 16 + bytes.readUInt16LE(2),
        gid: bytes.readUInt16LE(122) * 2 ** 16 + bytes.readUInt16LE(24),
        mtimeSeconds: bytes.readInt32LE(16),
        mtimeNanoseconds: 0,
        xattrs: NO_XATTRS,
      },
      linkCount: bytes.readUInt16LE(26),
      sizeBytes: bytes.readUInt32LE(108) * 2 ** 32 + bytes.readUInt32LE(4),
      flags: bytes.readUInt32LE(32),
      data: bytes.subarray(DATA.at, DATA.at + DATA.bytes),
    };
    if (kind === "symlink") {
      const isShort = inode.sizeBytes < DATA.bytes;
      const target = isShort ? inode.data : this.#content(inode, 0, MAX_LINK_BYTES);
      inode.target = target.toString("latin1", 0, inode.sizeBytes);
    }
    return inode;
  }

  /** Yields the written extents of a node of an extent tree. */
  *#extents(node: Buffer, maxDepth: number, seen: Set<number>): Generator<Extent> {
    const [count, depth] = [node.readUInt16LE(2), node.readUInt16LE(6)];
    const end = (count + 1) * EXTENT_BYTES;
    if (node.readUInt16LE(0) !== EXTENT_MAGIC || depth > maxDepth || end > node.length) {
      throw damaged("a file's extents are invalid");
    }
    for (let at = EXTENT_BYTES; at < end; at += EXTENT_BYTES) {
      if (depth === 0) {
        const length = node.readUInt16LE(at + 4);
        const physical = node.readUInt16LE(at + 6) * 2 ** 32 + node.readUInt32LE(at + 8);
        if (length <= MAX_WRITTEN_BLOCKS)
          yield { logical: node.readUInt32LE(at), physical, length };
        continue;
      }
      const block = node.readUInt16LE(at + 8) * 2 ** 32 + node.readUInt32LE(at + 4);
      if (seen.has(block)) throw damaged("a file's extents form a loop");
      seen.add(block);
      yield* this.#extents(this.read(block * this.#blockBytes, this.#blockBytes), depth - 1, seen);
    }
  }

  #extentsOf({ flags, data }: Inode): Generator<Extent> {
    if ((flags & FLAG_EXTENTS) === 0) throw new Error("the file is stored without extents");
    return this.#extents(data, MAX_EXTENT_DEPTH, new Set());
  }

  #content(inode: Inode, start: number, length: number): Buffer {
    const end = Math.min(start + length, inode.sizeBytes);
    if (end <= start) return Buffer.alloc(0);
    const content = Buffer.alloc(end - start);
    let done = start;
    for (const { logical, physical, length: blocks } of this.#extentsOf(inode)) {
      // Extents are sorted. Overlapping ones must not be read again and again.
      const from = Math.max(done, logical * this.#blockBytes);
      const to = Math.min(end, (logical + blocks) * this.#blockBytes);
      if (from >= to) continue;
      this.read(from + (physical - logical) * this.#blockBytes, to - from).copy(
        content,
        from - start,
      );
      done = to;
    }
    return content;
  }

  /** The blocks of a hash tree look like empty entries, so every folder can be read as a list. */
  #list(directory: Inode): Map<string, Inode> {
    if (directory.children !== undefined) return directory.children;
    if (directory.sizeBytes > MAX_FOLDER_BYTES) throw damaged("a folder is too large");
    const children = new Map<string, Inode>();
    const blocks = directory.sizeBytes / this.#blockBytes;
    for (const { logical, physical, length } of this.#extentsOf(directory)) {
      for (let at = 0; at < length && logical + at < blocks; at++) {
        if (this.#folderBlocks.has(physical + at)) throw damaged("folders share a block");
        this.#folderBlocks.add(physical + at);
        this.#addEntries(children, this.read((physical + at) * this.#blockBytes, this.#blockBytes));
      }
    }
    directory.children = children;
    return children;
  }

  #addEntries(children: Map<string, Inode>, block: Buffer): void {
    for (let at = 0; at + 8 <= block.length;) {
      const [number, length] = [block.readUInt32LE(at), block.readUInt16LE(at + 4)];
      if (length < 8) throw damaged("a folder has an invalid entry");
      const name = block.toString("latin1", at + 8, at + 8 + block.readUInt8(at + 6));
      if (number !== 0 && name !== "." && name !== "..") children.set(name, this.#inode(number));
      at += length;
    }
  }
}
