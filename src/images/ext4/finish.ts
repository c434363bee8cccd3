/** Finishes an image of format 1, which has all directories and inodes after all data. */
import { BLOCK_BYTES, INODE_BYTES, ROOT_INODE } from "../../formats/ext4/layout.ts";
import type { Allocator } from "./allocator.ts";
import type { ChunkSink } from "./chunk-sink.ts";
import { splitInOrder } from "./directory.ts";
import { RESERVED_TYPES, finishGroups, type Ext4Result } from "./groups.ts";
import { FILE_TYPE, InodeTable } from "./inode.ts";
import {
  buildContent,
  toHashWords,
  writeContent,
  writeInode,
  type ContentRules,
} from "./node-blocks.ts";
import type { NodeTable } from "./node-table.ts";
import { Placement } from "./placement.ts";
import { computeChecksumSeed, type FilesystemIdentity } from "./superblock.ts";

interface FinishInput {
  readonly nodes: NodeTable;
  readonly sink: ChunkSink;
  readonly allocator: Allocator;
  readonly identity: FilesystemIdentity;
  readonly freeBytes: number;
}

export async function finishImage(input: FinishInput): Promise<Ext4Result> {
  const { allocator, sink, nodes, identity, freeBytes } = input;
  await sink.clear(mergeRanges(allocator.freed));
  const live = nodes.list().filter((node) => node.linkCount > 0);
  const numbers = new Int32Array(nodes.count);
  const types = [...RESERVED_TYPES];
  live.forEach(({ index, kind }) => {
    numbers[index] = index === 0 ? ROOT_INODE : types.push(FILE_TYPE[kind]);
  });
  const seed = computeChecksumSeed(identity.uuid);
  const rules: ContentRules = {
    seed,
    hashSeed: toHashWords(identity.hashSeed),
    splitLeaves: splitInOrder,
    toNumber: (index) => numbers[index] as number,
    toType: (index) => FILE_TYPE[nodes.at(index).kind],
  };
  const placement = new Placement(allocator);
  const inodes = new InodeTable(types.length);
  const target = { inodes, seed, takeBlock: placement.take, write: placement.write };
  // Data and metadata never share a chunk.
  allocator.alignChunk();
  let dataBytes = 0;
  live.forEach((node) => {
    let { extents } = node;
    if (node.kind === "file") dataBytes += node.sizeBytes;
    else {
      const blocks = buildContent(node, rules);
      extents = allocator.take(0, blocks.length);
      writeContent(extents, blocks, placement.write);
    }
    extents.forEach(({ physical, length }) => placement.mark(physical, length));
    writeInode(node, rules.toNumber(node.index), extents, target);
  });
  return finishGroups({
    sink,
    placement,
    identity,
    seed,
    freeBytes,
    rootMetadata: nodes.at(0).metadata,
    inodes,
    types: Uint8Array.from(types),
    alignsTables: false,
    placeInodes(block, skipped, count) {
      const start = skipped * INODE_BYTES;
      placement.write(block, inodes.bytes.subarray(start, start + count * INODE_BYTES));
    },
    dataBytes,
    entries: nodes.entries,
  });
}

/** Joins neighbours, so that a chunk of many released files need not be read to be cleared. */
function mergeRanges(freed: readonly { start: number; length: number }[]) {
  const ranges: { start: number; end: number }[] = [];
  for (const { start, length } of [...freed].sort((a, b) => a.start - b.start)) {
    const last = ranges.at(-1);
    const end = (start + length) * BLOCK_BYTES;
    if (last?.end === start * BLOCK_BYTES) last.end = end;
    else if (length > 0) ranges.push({ start: start * BLOCK_BYTES, end });
  }
  return ranges;
}
