/**
 * Has a tree's nodes by their `index`, and tracks which have changed. Changes are saved in pages of
 * neighbouring nodes. Another conversion decodes only the pages whose nodes it uses.
 */
import type { NodeKind } from "../rootfs-tree.ts";
import { Ext4Node, directoryEntries } from "./node.ts";
import { BlockReader, BlockWriter, encodeBlock } from "./value-blocks.ts";

const PAGE_NODES = 256;
/** No entry names the root, so its index stands for a removed entry. */
const REMOVED = 0;

const toPage = (index: number): number => Math.floor(index / PAGE_NODES);

export interface TreeChanges {
  /** The new, changed and removed nodes, sorted by `index`. */
  readonly nodes: readonly Ext4Node[];
  /** Lists the names that were set or removed in a directory, in order and with repetitions. */
  readonly listNames: (node: Ext4Node) => readonly string[];
}

/** A page's number, and the block with its changed nodes. */
export type NodePage = readonly [page: number, block: Buffer];

export class NodeTable {
  /** The number of directory entries. */
  entries = 0;
  readonly #nodes: (Ext4Node | undefined)[];
  /** By page: the blocks that are not decoded yet, oldest first. */
  readonly #unloaded = new Map<number, Buffer[]>();
  /** Nodes from this index on are new, so their changes need no tracking. */
  #firstNew = 0;
  #changed = new Map<Ext4Node, string[]>();

  constructor(root: Ext4Node) {
    this.#nodes = [root];
  }

  /** Also counts the root, and the nodes that were removed. */
  get count(): number {
    return this.#nodes.length;
  }

  /** Also finds a node that was removed. */
  at(index: number): Ext4Node {
    if (this.#nodes[index] === undefined) this.#load(toPage(index));
    const node = this.#nodes[index];
    if (node === undefined) throw new RangeError(`the tree has no node ${index}`);
    return node;
  }

  list(first = 0): Ext4Node[] {
    const nodes: Ext4Node[] = [];
    for (let index = first; index < this.count; index++) nodes.push(this.at(index));
    return nodes;
  }

  add(node: Ext4Node): void {
    node.index = this.#nodes.push(node) - 1;
  }

  markChanged(node: Ext4Node): void {
    if (node.index < this.#firstNew && !this.#changed.has(node)) this.#changed.set(node, []);
  }

  /** The directory must not have the name. */
  addEntry(directory: Ext4Node, name: string, node: Ext4Node): void {
    directoryEntries(directory).set(name, node.index);
    this.entries++;
    this.#markEntry(directory, name, node);
  }

  removeEntry(directory: Ext4Node, name: string, node: Ext4Node): void {
    directoryEntries(directory).delete(name);
    this.entries--;
    this.#markEntry(directory, name, node);
  }

  /** Returns the changes since the last call. They are valid until the tree changes again. */
  takeChanges(): TreeChanges {
    const changed = this.#changed;
    const older = [...changed.keys()].sort((a, b) => a.index - b.index);
    const nodes = older.concat(this.list(this.#firstNew));
    this.#changed = new Map();
    this.#firstNew = this.count;
    return { nodes, listNames: (node) => changed.get(node) ?? [...(node.children?.keys() ?? [])] };
  }

  /** Takes over the pages of a layer. Call it for each layer before any node is used. */
  adoptPages(pages: readonly NodePage[], totals: { count: number; entries: number }): void {
    for (const [page, block] of pages) {
      this.#unloaded.set(page, [...(this.#unloaded.get(page) ?? []), block]);
    }
    this.#nodes.length = this.#firstNew = totals.count;
    this.entries = totals.entries;
    // Callers have the root already, so they would not load its page.
    this.#load(0);
  }

  #markEntry(directory: Ext4Node, name: string, node: Ext4Node): void {
    this.markChanged(node);
    this.markChanged(directory);
    this.#changed.get(directory)?.push(name);
  }

  #load(page: number): void {
    for (const block of this.#unloaded.get(page) ?? []) {
      for (const reader = new BlockReader(block); !reader.isAtEnd;) {
        const index = page * PAGE_NODES + reader.number();
        const node = readNode(reader, this.#nodes[index]);
        node.index = index;
        this.#nodes[index] = node;
      }
    }
    this.#unloaded.delete(page);
  }
}

export function encodePages({ nodes, listNames }: TreeChanges): NodePage[] {
  const pages: NodePage[] = [];
  let block = new BlockWriter();
  nodes.forEach((node, at) => {
    block.values.push(node.index % PAGE_NODES);
    writeNode(block, node, listNames);
    const page = toPage(node.index);
    if (page === toPage(nodes[at + 1]?.index ?? -1)) return;
    pages.push([page, encodeBlock(block.values)]);
    block = new BlockWriter();
  });
  return pages;
}

function writeNode(block: BlockWriter, node: Ext4Node, listNames: TreeChanges["listNames"]): void {
  const { values } = block;
  const { children, device, placed, target } = node;
  values.push(node.kind);
  block.metadata(node.metadata);
  values.push(node.linkCount, node.sizeBytes);
  block.extents(node.extents);
  block.extents(placed?.content ?? []);
  values.push(placed?.others.length ?? 0);
  placed?.others.forEach((other) => values.push(other));
  if (target !== undefined) values.push(target);
  else if (device !== undefined) values.push(device.major, device.minor);
  else if (children !== undefined) {
    const names = listNames(node);
    values.push(node.parent, node.name, node.pathHash, names.length);
    for (const name of names) values.push(name, children.get(name) ?? REMOVED);
  }
}

/** @param known the node as the lower layers have left it */
function readNode(reader: BlockReader, known: Ext4Node | undefined): Ext4Node {
  const kind = reader.text() as NodeKind;
  const metadata = reader.metadata();
  const node = known ?? new Ext4Node(kind, metadata);
  node.metadata = metadata;
  node.linkCount = reader.number();
  node.sizeBytes = reader.number();
  node.extents = reader.extents();
  const content = reader.extents();
  const others = Array.from({ length: reader.number() }, () => reader.number());
  node.placed = content.length + others.length > 0 ? { content, others } : undefined;
  if (kind === "symlink") node.target = reader.text();
  else if (kind === "chardev" || kind === "blockdev") {
    node.device = { major: reader.number(), minor: reader.number() };
  } else if (node.children !== undefined) {
    node.parent = reader.number();
    node.name = reader.text();
    node.pathHash = reader.number();
    for (let left = reader.number(); left > 0; left--) {
      const name = reader.text();
      const index = reader.number();
      // A replaced entry moves to the end, as it did in the tree that was saved.
      node.children.delete(name);
      if (index !== REMOVED) node.children.set(name, index);
    }
  }
  return node;
}
