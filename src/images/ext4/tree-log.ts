/**
 * Records the changes of a tree, so that another build can repeat them without the layer. A log is
 * a list of blocks (value-blocks.ts). A change is its code, followed by its arguments; nodes are
 * named by their `index`.
 */
import type { FileWriter, NodeMetadata, RootfsTree, TreeNode } from "../rootfs-tree.ts";
import type { Ext4Node } from "./node.ts";
import { BlockReader, BlockWriter, encodeBlock } from "./value-blocks.ts";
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

type Device = Parameters<RootfsTree["addDevice"]>[3];

const indexOf = (node: TreeNode): number => (node as Ext4Node).index;

export class LoggedTree implements RootfsTree {
  readonly root: TreeNode;
  readonly #tree: Ext4Writer;
  #blocks: Buffer[] = [];
  #open = new BlockWriter();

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
      this.#open.values.push(sizeBytes);
      this.#open.extents(extents);
    });
  }

  addSymlink(parent: TreeNode, name: string, metadata: NodeMetadata, target: string): TreeNode {
    this.#log(CODE.symlink, parent, name, metadata);
    this.#open.text(target);
    return this.#tree.addSymlink(parent, name, metadata, target);
  }

  addDevice(parent: TreeNode, name: string, metadata: NodeMetadata, device: Device): TreeNode {
    this.#log(CODE.device, parent, name, metadata);
    this.#open.values.push(device.kind, device.major, device.minor);
    return this.#tree.addDevice(parent, name, metadata, device);
  }

  addFifo(parent: TreeNode, name: string, metadata: NodeMetadata): TreeNode {
    this.#log(CODE.fifo, parent, name, metadata);
    return this.#tree.addFifo(parent, name, metadata);
  }

  addLink(parent: TreeNode, name: string, node: TreeNode): void {
    this.#log(CODE.link, parent, name);
    this.#open.values.push(indexOf(node));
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
    if (this.#open.characters > BLOCK_CHARACTERS) this.#closeBlock();
    this.#open.values.push(code, indexOf(node));
    this.#open.text(name);
    if (metadata !== undefined) this.#open.metadata(metadata);
  }

  #closeBlock(): void {
    if (this.#open.values.length > 0) this.#blocks.push(encodeBlock(this.#open.values));
    this.#open = new BlockWriter();
  }
}

function readNode(log: BlockReader, tree: Ext4Writer): Ext4Node {
  return tree.nodes.at(log.number());
}

const readFileData = (log: BlockReader) => ({ sizeBytes: log.number(), extents: log.extents() });

function readDevice(log: BlockReader): Device {
  return { kind: log.text() as Device["kind"], major: log.number(), minor: log.number() };
}

/** Repeats the changes of one block. */
export function replayBlock(tree: Ext4Writer, block: Uint8Array): void {
  const log = new BlockReader(block);
  while (!log.isAtEnd) {
    const code = log.number();
    const node = readNode(log, tree);
    const name = log.text();
    if (code === CODE.file) tree.addPlacedFile(node, name, log.metadata(), readFileData(log));
    else if (code === CODE.directory) tree.addDirectory(node, name, log.metadata());
    else if (code === CODE.symlink) tree.addSymlink(node, name, log.metadata(), log.text());
    else if (code === CODE.device) tree.addDevice(node, name, log.metadata(), readDevice(log));
    else if (code === CODE.fifo) tree.addFifo(node, name, log.metadata());
    else if (code === CODE.link) tree.addLink(node, name, readNode(log, tree));
    else if (code === CODE.remove) tree.remove(node, name);
    else if (code === CODE.metadata) tree.setMetadata(node, log.metadata());
    else throw new RangeError(`the log has the unknown code ${code}`);
  }
}
