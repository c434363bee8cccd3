/**
 * Records the changes of a tree, so that another build can repeat them without the layer. A log is
 * a list of blocks. Each is a deflated, flat JSON array, which V8 parses faster than a new thread
 * could decode a binary form. A change is its code, followed by its arguments; nodes are named by
 * their `index`.
 */
import { constants, deflateRawSync, inflateRawSync } from "node:zlib";
import type { FileWriter, NodeMetadata, RootfsTree, TreeNode } from "../rootfs-tree.ts";
import type { Extent } from "./allocator.ts";
import type { Ext4Node } from "./node.ts";
import type { Ext4Writer } from "./writer.ts";

const CODE = {
  directory: 0,
  file: 1,
  symlink: 2,
  device: 3,
  fifo: 4,
  link: 5,
  remove: 6,
  metadata: 7,
} as const;
/** Keeps a block's text far below V8's limit, whatever attributes the entries have. */
const BLOCK_CHARACTERS = 512 * 1024;
const NO_XATTRS: NodeMetadata["xattrs"] = new Map();

type Value = number | string;
type Device = Parameters<RootfsTree["addDevice"]>[3];

export const encodeBlock = (value: unknown): Buffer =>
  deflateRawSync(JSON.stringify(value), { level: constants.Z_BEST_SPEED });

export const decodeBlock = (block: Uint8Array): unknown =>
  JSON.parse(inflateRawSync(block, { chunkSize: BLOCK_CHARACTERS }).toString());

const indexOf = (node: TreeNode): number => (node as Ext4Node).index;

export class LoggedTree implements RootfsTree {
  readonly root: TreeNode;
  readonly #tree: Ext4Writer;
  #blocks: Buffer[] = [];
  #values: Value[] = [];
  /** Estimates the length of the open block's text. */
  #characters = 0;

  constructor(tree: Ext4Writer) {
    this.#tree = tree;
    this.root = tree.root;
  }

  /** Returns the log of the changes since the last call. */
  takeLog(): Buffer[] {
    this.#closeBlock();
    const blocks = this.#blocks;
    this.#blocks = [];
    return blocks;
  }

  addDirectory(parent: TreeNode, name: string, metadata: NodeMetadata): TreeNode {
    this.#log(CODE.directory, parent, name, metadata);
    return this.#tree.addDirectory(parent, name, metadata);
  }

  /** The file is logged at its end, when its extents are known. No other change comes between. */
  addFile(parent: TreeNode, name: string, metadata: NodeMetadata, sizeBytes: number): FileWriter {
    return this.#tree.addFile(parent, name, metadata, sizeBytes, ({ extents }) => {
      this.#log(CODE.file, parent, name, metadata);
      this.#values.push(sizeBytes, extents.length);
      for (const one of extents) this.#values.push(one.logical, one.physical, one.length);
      this.#characters += 16 * extents.length;
    });
  }

  addSymlink(parent: TreeNode, name: string, metadata: NodeMetadata, target: string): TreeNode {
    this.#log(CODE.symlink, parent, name, metadata);
    this.#addText(target);
    return this.#tree.addSymlink(parent, name, metadata, target);
  }

  addDevice(parent: TreeNode, name: string, metadata: NodeMetadata, device: Device): TreeNode {
    this.#log(CODE.device, parent, name, metadata);
    this.#values.push(device.kind, device.major, device.minor);
    return this.#tree.addDevice(parent, name, metadata, device);
  }

  addFifo(parent: TreeNode, name: string, metadata: NodeMetadata): TreeNode {
    this.#log(CODE.fifo, parent, name, metadata);
    return this.#tree.addFifo(parent, name, metadata);
  }

  addLink(parent: TreeNode, name: string, node: TreeNode): void {
    this.#log(CODE.link, parent, name);
    this.#values.push(indexOf(node));
    this.#tree.addLink(parent, name, node);
  }

  remove(parent: TreeNode, name: string): void {
    this.#log(CODE.remove, parent, name);
    this.#tree.remove(parent, name);
  }

  setMetadata(node: TreeNode, metadata: NodeMetadata): void {
    this.#log(CODE.metadata, node, "", metadata);
    this.#tree.setMetadata(node, metadata);
  }

  child: RootfsTree["child"] = (directory, name) => this.#tree.child(directory, name);
  children: RootfsTree["children"] = (directory) => this.#tree.children(directory);
  readFile: RootfsTree["readFile"] = (node, part) => this.#tree.readFile(node, part);
  pressure: RootfsTree["pressure"] = () => this.#tree.pressure();

  get storedBytes(): number {
    return this.#tree.storedBytes;
  }

  #log(code: number, node: TreeNode, name: string, metadata?: NodeMetadata): void {
    if (this.#characters > BLOCK_CHARACTERS) this.#closeBlock();
    this.#values.push(code, indexOf(node));
    this.#addText(name);
    if (metadata === undefined) return;
    const { mode, uid, gid, mtimeSeconds, mtimeNanoseconds, xattrs } = metadata;
    this.#values.push(mode, uid, gid, mtimeSeconds, mtimeNanoseconds, xattrs.size);
    for (const [key, value] of xattrs) {
      this.#addText(key);
      this.#addText(Buffer.from(value).toString("base64"));
    }
  }

  #addText(text: string): void {
    this.#values.push(text);
    this.#characters += text.length + 48;
  }

  #closeBlock(): void {
    if (this.#values.length > 0) this.#blocks.push(encodeBlock(this.#values));
    this.#values = [];
    this.#characters = 0;
  }
}

/** Reads the values of one block in order. Its chunks were verified, so the types are trusted. */
class BlockReader {
  readonly #values: Value[];
  #at = 0;

  constructor(block: Uint8Array) {
    this.#values = decodeBlock(block) as Value[];
  }

  get isAtEnd(): boolean {
    return this.#at >= this.#values.length;
  }

  number(): number {
    return this.#values[this.#at++] as number;
  }

  text(): string {
    return this.#values[this.#at++] as string;
  }

  node(tree: Ext4Writer): Ext4Node {
    const node = tree.nodeAt(this.number());
    if (node === undefined) throw new RangeError("the log names an unknown node");
    return node;
  }

  metadata(): NodeMetadata {
    return {
      mode: this.number(),
      uid: this.number(),
      gid: this.number(),
      mtimeSeconds: this.number(),
      mtimeNanoseconds: this.number(),
      xattrs: this.#xattrs(),
    };
  }

  #xattrs(): NodeMetadata["xattrs"] {
    const length = this.number();
    if (length === 0) return NO_XATTRS;
    return new Map(Array.from({ length }, () => [this.text(), Buffer.from(this.text(), "base64")]));
  }

  fileData(): { sizeBytes: number; extents: Extent[] } {
    const sizeBytes = this.number();
    const extents: Extent[] = [];
    for (let left = this.number(); left > 0; left--) {
      extents.push({ logical: this.number(), physical: this.number(), length: this.number() });
    }
    return { sizeBytes, extents };
  }

  device(): Device {
    return { kind: this.text() as Device["kind"], major: this.number(), minor: this.number() };
  }
}

/** Repeats the changes of one block. */
export function replayBlock(tree: Ext4Writer, block: Uint8Array): void {
  const log = new BlockReader(block);
  while (!log.isAtEnd) {
    const code = log.number();
    const node = log.node(tree);
    const name = log.text();
    if (code === CODE.file) tree.addPlacedFile(node, name, log.metadata(), log.fileData());
    else if (code === CODE.directory) tree.addDirectory(node, name, log.metadata());
    else if (code === CODE.symlink) tree.addSymlink(node, name, log.metadata(), log.text());
    else if (code === CODE.device) tree.addDevice(node, name, log.metadata(), log.device());
    else if (code === CODE.fifo) tree.addFifo(node, name, log.metadata());
    else if (code === CODE.link) tree.addLink(node, name, log.node(tree));
    else if (code === CODE.remove) tree.remove(node, name);
    else if (code === CODE.metadata) tree.setMetadata(node, log.metadata());
    else throw new RangeError(`the log has the unknown code ${code}`);
  }
}
