/**
 * Writes an ext4 image from a tree that is added entry by entry. File data is placed at once.
 * `finish` writes everything that needs the complete tree (directories, inodes, bitmaps,
 * descriptors) after the data, which flex_bg allows. That gives format 1; layered-image.ts makes
 * format 2 from the same tree and data.
 */
import assert from "node:assert";
import { FREE_BYTES } from "../free-space.ts";
import { AppError } from "../../domain/core.ts";
import type { FileWriter, NodeMetadata, RootfsTree, TreeNode } from "../rootfs-tree.ts";
import { Allocator, hashName, type AllocatorPosition, type Extent } from "./allocator.ts";
import type { ChunkOutput } from "./chunk-output.ts";
import { ChunkSink, type StoredChunks } from "./chunk-sink.ts";
import { FileData } from "./file-data.ts";
import { FileOutput } from "./file-output.ts";
import { finishImage } from "./finish.ts";
import { BLOCK_BYTES, blocksFor } from "../../formats/ext4/layout.ts";
import type { Ext4Result } from "./groups.ts";
import { NodeTable } from "./node-table.ts";
import { Ext4Node, directoryEntries } from "./node.ts";

export interface Ext4Options {
  /** 16 bytes, derived from the content by the caller. */
  readonly uuid: Uint8Array;
  /** 16 bytes. Defaults to the uuid's bytes in reverse order. */
  readonly hashSeed?: Uint8Array;
  readonly label?: string;
  /** Free space beyond the default size. */
  readonly freeBytes?: number;
}

/** The file data that a layer has added. */
export interface LayerData {
  readonly position: AllocatorPosition;
  /** Also the chunks that the layer shares with its neighbours, as they are at its end. */
  readonly chunks: StoredChunks;
}

const ROOT_METADATA: NodeMetadata = {
  mode: 0o755,
  uid: 0,
  gid: 0,
  mtimeSeconds: 0,
  mtimeNanoseconds: 0,
  xattrs: new Map(),
};

export class Ext4Writer implements RootfsTree {
  readonly root: Ext4Node;
  /** In the order of their creation, which determines the inode numbers. */
  readonly nodes: NodeTable;
  readonly #options: Ext4Options;
  readonly #sink: ChunkSink;
  readonly #allocator = new Allocator();
  #writing = false;
  /** The first block of the current layer. */
  #layerStart = 0;

  constructor(output: ChunkOutput, options: Ext4Options) {
    this.#options = options;
    this.#sink = new ChunkSink(output);
    this.root = new Ext4Node("directory", ROOT_METADATA);
    this.root.linkCount = 2;
    this.nodes = new NodeTable(this.root);
  }

  /**
   * @param outputPath must not exist yet
   * @param options.sync flush the file to the disk before `finish` resolves
   */
  static async create(
    outputPath: string,
    options: Ext4Options & { readonly sync: boolean },
  ): Promise<Ext4Writer> {
    for (const id of [options.uuid, options.hashSeed ?? options.uuid]) {
      assert.equal(id.length, 16, "a file system's uuid and hash seed have 16 bytes");
    }
    return new Ext4Writer(await FileOutput.create(outputPath, options.sync), options);
  }

  child(directory: TreeNode, name: string): Ext4Node | undefined {
    const index = (directory as Ext4Node).children?.get(name);
    return index === undefined ? undefined : this.nodes.at(index);
  }

  *children(directory: TreeNode): IterableIterator<readonly [string, TreeNode]> {
    for (const [name, index] of directoryEntries(directory as Ext4Node)) {
      yield [name, this.nodes.at(index)];
    }
  }

  addDirectory(parent: TreeNode, name: string, metadata: NodeMetadata): Ext4Node {
    const known = this.child(parent, name);
    if (known?.kind === "directory") {
      this.setMetadata(known, metadata);
      return known;
    }
    const above = parent as Ext4Node;
    const node = this.#add(above, name, new Ext4Node("directory", metadata));
    node.parent = above.index;
    node.name = name;
    node.pathHash = hashName(above.pathHash, name);
    node.linkCount = 2;
    above.linkCount++;
    return node;
  }

  /** Creates the folder where e2fsck puts recovered files, unless the image has that name. */
  addLostAndFound(): void {
    const { root } = this;
    if (directoryEntries(root).has("lost+found")) return;
    this.addDirectory(root, "lost+found", { ...root.metadata, mode: 0o700, xattrs: new Map() });
  }

  /** @param onEnd called when all data is placed */
  addFile(
    parent: TreeNode,
    name: string,
    metadata: NodeMetadata,
    sizeBytes: number,
    onEnd?: (node: Ext4Node) => void,
  ): FileWriter {
    if (this.#writing) throw new AppError("internal", "another file is still being written");
    const node = this.#add(parent as Ext4Node, name, new Ext4Node("file", metadata));
    node.sizeBytes = sizeBytes;
    this.#allocator.startFile(hashName((parent as Ext4Node).pathHash, name), blocksFor(sizeBytes));
    this.#writing = true;
    return new FileData(node, this.#allocator, this.#sink, () => {
      this.#writing = false;
      onEnd?.(node);
    });
  }

  /** Adds a file whose data `adoptLayer` brings. */
  addPlacedFile(
    parent: TreeNode,
    name: string,
    metadata: NodeMetadata,
    data: { sizeBytes: number; extents: Extent[] },
  ): void {
    const node = this.#add(parent as Ext4Node, name, new Ext4Node("file", metadata));
    node.sizeBytes = data.sizeBytes;
    node.extents = data.extents;
  }

  addSymlink(parent: TreeNode, name: string, metadata: NodeMetadata, target: string): TreeNode {
    if (target.length === 0 || target.length >= BLOCK_BYTES) {
      throw new AppError("image_refused", `symlink target of ${target.length} bytes`, {
        meta: { reason: "symlink_target" },
      });
    }
    const node = this.#add(parent as Ext4Node, name, new Ext4Node("symlink", metadata));
    node.target = target;
    node.sizeBytes = target.length;
    return node;
  }

  addDevice(
    parent: TreeNode,
    name: string,
    metadata: NodeMetadata,
    device: { kind: "chardev" | "blockdev"; major: number; minor: number },
  ): TreeNode {
    const node = this.#add(parent as Ext4Node, name, new Ext4Node(device.kind, metadata));
    node.device = device;
    return node;
  }

  addFifo(parent: TreeNode, name: string, metadata: NodeMetadata): TreeNode {
    return this.#add(parent as Ext4Node, name, new Ext4Node("fifo", metadata));
  }

  addLink(parent: TreeNode, name: string, node: TreeNode): void {
    const linked = node as Ext4Node;
    if (this.child(parent, name) === linked) return;
    if (linked.kind === "directory" || linked.linkCount === 0 || linked.linkCount >= 65_000) {
      throw new AppError("image_refused", "a hard link that ext4 cannot hold", {
        meta: { reason: "hardlink" },
      });
    }
    // Counted first, because the replaced entry may be the folder with the inode's only other name.
    linked.linkCount++;
    this.remove(parent, name);
    this.nodes.addEntry(parent as Ext4Node, name, linked);
  }

  remove(parent: TreeNode, name: string): void {
    const node = this.child(parent, name);
    if (node === undefined) return;
    this.nodes.removeEntry(parent as Ext4Node, name, node);
    if (node.children !== undefined) {
      for (const inner of [...node.children.keys()]) this.remove(node, inner);
      node.linkCount = 0;
      (parent as Ext4Node).linkCount--;
      return;
    }
    node.linkCount--;
    if (node.linkCount === 0) this.#allocator.free(node.extents);
  }

  setMetadata(node: TreeNode, metadata: NodeMetadata): void {
    (node as Ext4Node).metadata = metadata;
    this.nodes.markChanged(node as Ext4Node);
  }

  async readFile(
    node: TreeNode,
    part?: { readonly start: number; readonly length: number },
  ): Promise<Uint8Array> {
    const { extents, sizeBytes } = node as Ext4Node;
    const first = Math.min(part?.start ?? 0, sizeBytes);
    const last = Math.min(first + (part?.length ?? sizeBytes), sizeBytes);
    const content = Buffer.alloc(last - first);
    for (const { logical, physical, length } of extents) {
      const start = logical * BLOCK_BYTES;
      const from = Math.max(start, first);
      const to = Math.min(start + length * BLOCK_BYTES, last);
      if (from >= to) continue;
      const bytes = await this.#sink.read(physical * BLOCK_BYTES + from - start, to - from);
      content.set(bytes, from - first);
    }
    return content;
  }

  get storedBytes(): number {
    return this.#sink.storedBytes;
  }

  pressure(): Promise<void> | undefined {
    return this.#sink.pressure();
  }

  /** Stores all file data so far. Call `resume` before anything else is added. */
  async endLayer(): Promise<LayerData> {
    await this.#sink.settle();
    const { position, end } = this.#allocator;
    return { position, chunks: this.#sink.list(this.#layerStart * BLOCK_BYTES, end * BLOCK_BYTES) };
  }

  /** Takes over what `endLayer` has returned in an earlier build. Call `resume` after the last. */
  adoptLayer({ position, chunks }: LayerData): void {
    this.#allocator.position = position;
    this.#sink.adopt(chunks);
  }

  /** Continues after the end of a layer, whose last chunk later files may share. */
  resume(): Promise<void> {
    this.#layerStart = this.#allocator.end;
    return this.#sink.reopen(this.#layerStart * BLOCK_BYTES);
  }

  /** Writes the metadata and closes the output. @throws AppError image_too_large, disk_space_low */
  async finish(): Promise<Ext4Result> {
    const { uuid, hashSeed = Buffer.from(uuid).reverse(), label = "" } = this.#options;
    this.addLostAndFound();
    const result = await finishImage({
      nodes: this.nodes,
      sink: this.#sink,
      allocator: this.#allocator,
      identity: { uuid, hashSeed, label },
      freeBytes: this.#options.freeBytes ?? FREE_BYTES,
    });
    await this.#sink.close(true);
    return result;
  }

  /** Closes the output, and removes a file. */
  abort(): Promise<void> {
    return this.#sink.close(false);
  }

  #add(parent: Ext4Node, name: string, node: Ext4Node): Ext4Node {
    if (name === "" || name.length > 255 || /[/\0]/.test(name) || name === "." || name === "..") {
      throw new AppError("image_refused", `${JSON.stringify(name)} is not a valid name`, {
        meta: { reason: "name" },
      });
    }
    this.remove(parent, name);
    node.linkCount = 1;
    this.nodes.add(node);
    this.nodes.addEntry(parent, name, node);
    return node;
  }
}
