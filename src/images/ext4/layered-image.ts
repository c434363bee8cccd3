/**
 * Makes an image of format 2, whose metadata is written after each layer and only for the nodes
 * that the layer has changed. An inode keeps its number, a directory keeps its blocks until its
 * entries change, and the seeds are those of the lowest layer. So images on one base share the
 * chunks of its metadata, and a conversion need not read these chunks.
 */
import { CHUNK_HASH_BYTES, CHUNK_SIZE_BYTES } from "../../domain/core.ts";
import {
  BLOCK_BYTES,
  CHUNK_BLOCKS,
  FIRST_INODE,
  INODE_BYTES,
  ROOT_INODE,
} from "../../formats/ext4/layout.ts";
import { Allocator, type AllocatorPosition, type Extent } from "./allocator.ts";
import { DataMap, UsedBlocks } from "./block-map.ts";
import { ChunkSink } from "./chunk-sink.ts";
import { splitByHash } from "./directory.ts";
import { RESERVED_TYPES, finishGroups, type Ext4Result } from "./groups.ts";
import { FILE_TYPE, InodeTable } from "./inode.ts";
import {
  buildContent,
  toHashWords,
  writeContent,
  writeInode,
  type ContentRules,
} from "./node-blocks.ts";
import type { NodeTable, TreeChanges } from "./node-table.ts";
import type { Ext4Node } from "./node.ts";
import type { PackOutput } from "./pack-output.ts";
import { Placement } from "./placement.ts";
import { computeChecksumSeed } from "./superblock.ts";
import type { LayerData } from "./writer.ts";

const CHUNK_INODES = CHUNK_SIZE_BYTES / INODE_BYTES;

const toNumber = (index: number): number => (index === 0 ? ROOT_INODE : FIRST_INODE + index - 1);
const toInodeChunk = ({ index }: Ext4Node): number =>
  Math.floor((toNumber(index) - 1) / CHUNK_INODES);

/** The indexes of the chunks that have changed. */
interface ChangedChunks {
  readonly stored: number[];
  readonly holes: number[];
}

/** What a layer has changed in the image, apart from adding its data. */
export interface LayerLayout {
  readonly position: AllocatorPosition;
  /** The total of this layer and the lower layers. */
  readonly dataBytes: number;
  readonly usedBlocks: readonly number[];
  /** The types of the new inodes, in base64. */
  readonly types: string;
  /** The numbers of lower layers' inodes that are free now. */
  readonly freedInodes: readonly number[];
  readonly chunks: ChangedChunks;
  readonly inodeChunks: ChangedChunks;
}

export interface LayeredOptions {
  readonly uuid: Uint8Array;
  /** 16 bytes, which must be equal for all images that share a state. */
  readonly hashSeed: Uint8Array;
  readonly freeBytes: number;
}

export class LayeredImage {
  readonly #packs: PackOutput;
  readonly #options: LayeredOptions;
  readonly #sink: ChunkSink;
  readonly #rules: ContentRules;
  readonly #allocator = new Allocator();
  readonly #data = new DataMap();
  readonly #used = new UsedBlocks();
  /** The hashes of the inode tables' chunks, which get their places when the size is known. */
  readonly #inodeChunks: (Uint8Array | undefined)[] = [];
  /** As `finishGroups` takes them. */
  #types = Buffer.from(RESERVED_TYPES);
  #dataBytes = 0;

  constructor(packs: PackOutput, options: LayeredOptions) {
    this.#packs = packs;
    this.#options = options;
    this.#sink = new ChunkSink(packs);
    this.#rules = {
      seed: computeChecksumSeed(options.hashSeed),
      hashSeed: toHashWords(options.hashSeed),
      splitLeaves: splitByHash,
      toNumber,
      toType: (index) => this.#types[toNumber(index) - 1] as number,
    };
  }

  /**
   * Writes a layer's metadata.
   * @param open the first chunk of inodes, if the caller stores that chunk itself
   * @returns what `adoptLayer` needs; the hashes are those of the layout's stored chunks
   */
  async addLayer(data: LayerData, changes: TreeChanges, open?: InodeTable) {
    const layerStart = this.#allocator.end / CHUNK_BLOCKS;
    const [first = layerStart] = this.#adoptData(data);
    // The writer's version of a chunk that two layers share still has the files that were deleted.
    if (first < layerStart) this.#used.markStale(first);
    const metadataStart = this.#allocator.end / CHUNK_BLOCKS;
    const counted = this.#countInodes(changes.nodes);
    const inodeChunks = await this.#writeNodes(changes, open);
    this.#allocator.alignChunk();
    const { chunks, ranges } = this.#used.takeStale();
    await this.#sink.clear(ranges);
    for (let at = metadataStart; at < this.#allocator.end / CHUNK_BLOCKS; at++) chunks.push(at);

    const hashes: Uint8Array[] = [];
    const describe = (indexes: number[], find: (index: number) => Uint8Array | undefined) => {
      const changed: ChangedChunks = { stored: [], holes: [] };
      for (const index of indexes) {
        const hash = find(index);
        if (hash !== undefined) hashes.push(hash);
        (hash === undefined ? changed.holes : changed.stored).push(index);
      }
      return changed;
    };
    const layout: LayerLayout = {
      ...counted,
      position: this.#allocator.position,
      dataBytes: this.#dataBytes,
      usedBlocks: this.#used.takeChanges(),
      chunks: describe(chunks, (index) => this.#sink.findHash(index)),
      inodeChunks: describe(inodeChunks, (index) => this.#inodeChunks[index]),
    };
    return { layout, hashes: Buffer.concat(hashes) };
  }

  /** Takes over what `addLayer` has returned in an earlier conversion. */
  adoptLayer(data: LayerData, layout: LayerLayout, hashes: Uint8Array): void {
    this.#adoptData(data);
    this.#allocator.position = layout.position;
    this.#dataBytes = layout.dataBytes;
    this.#used.adoptChanges(layout.usedBlocks);
    this.#types = Buffer.concat([this.#types, Buffer.from(layout.types, "base64")]);
    for (const number of layout.freedInodes) this.#types[number - 1] = 0;
    let at = 0;
    const nextHash = () => hashes.subarray(at, (at += CHUNK_HASH_BYTES));
    for (const index of layout.chunks.stored) this.#sink.setHash(index, nextHash());
    for (const index of layout.chunks.holes) this.#sink.setHash(index, undefined);
    for (const index of layout.inodeChunks.stored) this.#inodeChunks[index] = nextHash();
    for (const index of layout.inodeChunks.holes) this.#inodeChunks[index] = undefined;
  }

  /** Adds what has changed after the last layer. @throws AppError image_too_large, disk_space_low */
  async finish(data: LayerData, changes: TreeChanges, nodes: NodeTable): Promise<Ext4Result> {
    const inodes = this.#readInodes(0);
    await this.addLayer(data, changes, inodes);
    const { uuid, hashSeed, freeBytes } = this.#options;
    const { seed } = this.#rules;
    const placement = new Placement(this.#allocator);
    return finishGroups({
      sink: this.#sink,
      placement,
      usedBlocks: this.#used.toBitmap(),
      identity: { uuid, hashSeed, label: "", checksumSeed: seed },
      seed,
      freeBytes,
      rootMetadata: nodes.at(0).metadata,
      inodes,
      types: this.#types,
      alignsTables: true,
      placeInodes: (block, skipped, count) => {
        for (let at = 0; at * CHUNK_INODES < count; at++) {
          const chunk = skipped / CHUNK_INODES + at;
          if (chunk === 0) placement.write(block, inodes.bytes);
          else this.#sink.setHash(block / CHUNK_BLOCKS + at, this.#inodeChunks[chunk]);
        }
      },
      dataBytes: this.#dataBytes,
      entries: nodes.entries,
    });
  }

  /** @returns the indexes of the data's chunks in the image */
  #adoptData({ position, chunks }: LayerData): number[] {
    this.#data.extend(position.next, this.#allocator);
    const indexes = chunks.indexes.map((index) => this.#data.moveChunk(index));
    this.#sink.adopt({ indexes, hashes: chunks.hashes });
    return indexes;
  }

  #countInodes(nodes: readonly Ext4Node[]): Pick<LayerLayout, "types" | "freedInodes"> {
    const known = this.#types.length;
    const count = Math.max(known, toNumber(nodes.at(-1)?.index ?? 0));
    const types = (this.#types = Buffer.concat([this.#types], count));
    const freedInodes: number[] = [];
    for (const { index, kind, linkCount, sizeBytes } of nodes) {
      const number = toNumber(index);
      const isLive = linkCount > 0;
      if (isLive === (types[number - 1] !== 0)) continue;
      types[number - 1] = isLive ? FILE_TYPE[kind] : 0;
      if (kind === "file") this.#dataBytes += isLive ? sizeBytes : -sizeBytes;
      if (!isLive) freedInodes.push(number);
    }
    return { types: types.toString("base64", known), freedInodes };
  }

  /** @returns the chunks of inodes that it has replaced */
  async #writeNodes(changes: TreeChanges, open: InodeTable | undefined): Promise<number[]> {
    const { nodes } = changes;
    const replaced: number[] = [];
    for (let at = 0, node = nodes[0]; node !== undefined;) {
      const chunk = toInodeChunk(node);
      const inodes = (chunk === 0 ? open : undefined) ?? this.#readInodes(chunk);
      for (; node !== undefined && toInodeChunk(node) === chunk; node = nodes[++at]) {
        this.#writeNode(node, inodes, changes);
      }
      await this.#sink.pressure();
      if (inodes === open) continue;
      const types = this.#types.subarray(chunk * CHUNK_INODES, (chunk + 1) * CHUNK_INODES);
      const isHole = types.every((type) => type === 0);
      this.#inodeChunks[chunk] = isHole ? undefined : await this.#packs.store(inodes.bytes);
      replaced.push(chunk);
    }
    return replaced;
  }

  #readInodes(chunk: number): InodeTable {
    const inodes = new InodeTable(CHUNK_INODES, chunk * CHUNK_INODES + 1);
    const hash = this.#inodeChunks[chunk];
    if (hash !== undefined) inodes.bytes.set(this.#packs.readChunk(hash));
    return inodes;
  }

  #writeNode(node: Ext4Node, inodes: InodeTable, { listNames }: TreeChanges): void {
    const number = toNumber(node.index);
    const { placed } = node;
    const isLive = node.linkCount > 0;
    const data = this.#data.moveExtents(node.extents);
    this.#mark(data, isLive);
    inodes.clear(number);
    node.placed = undefined;
    placed?.others.forEach((block) => this.#used.mark(block, 1, false));
    let content = placed?.content ?? [];
    if (!isLive || placed === undefined || listNames(node).length > 0) {
      this.#mark(content, false);
      if (!isLive) return;
      content = this.#placeContent(node);
    }
    const others: number[] = [];
    const takeBlock = () => {
      const block = this.#allocator.takeRun(1);
      this.#used.mark(block, 1, true);
      others.push(block);
      return block;
    };
    const target = { inodes, seed: this.#rules.seed, takeBlock, write: this.#write };
    writeInode(node, number, node.kind === "file" ? data : content, target);
    if (content.length + others.length > 0) node.placed = { content, others };
  }

  #placeContent(node: Ext4Node): Extent[] {
    const blocks = buildContent(node, this.#rules);
    // The unchanged leaves of a large directory then give the same chunks at their new place.
    const isLarge = blocks.length >= CHUNK_BLOCKS;
    if (isLarge) this.#allocator.alignChunk();
    const extents = this.#allocator.take(0, blocks.length);
    if (isLarge) this.#allocator.alignChunk();
    this.#mark(extents, true);
    writeContent(extents, blocks, this.#write);
    return extents;
  }

  #mark(extents: readonly Extent[], isUsed: boolean): void {
    for (const { physical, length } of extents) this.#used.mark(physical, length, isUsed);
  }

  readonly #write = (block: number, bytes: Buffer): void =>
    this.#sink.put(block * BLOCK_BYTES, bytes);
}
