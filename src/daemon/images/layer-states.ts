/**
 * Saves what each layer adds to a conversion, and continues a conversion from such states. A state
 * has only its own layer's changes, so it costs what that layer costs.
 *
 * A state is a list of chunks, which the chunk store verifies, collects and transfers like any
 * others. The first chunks have blocks, each after its length as u32 (little-endian): a `Header`,
 * the blocks of the tree's log, and an empty one. The other chunks are those of the layer's files.
 */
import { hash } from "node:crypto";
import type { LayerState, PackedOutput } from "../../domain/index.ts";
import { AppError, CHUNK_HASH_BYTES, CHUNK_SIZE_BYTES, chunkHash } from "../../domain/core.ts";
import type { Dropped } from "../../formats/tar/dropped.ts";
import type { AllocatorPosition } from "./ext4/allocator.ts";
import { toWriteFailure } from "./ext4/chunk-output.ts";
import type { PackOutput } from "./ext4/pack-output.ts";
import { LoggedTree, decodeBlock, encodeBlock, replayBlock } from "./ext4/tree-log.ts";
import type { Ext4Writer } from "./ext4/writer.ts";
import type { LayerRun } from "./layers/layer-stream.ts";
import type { OverlayCounts } from "./layers/overlay.ts";
import type { RecentTree } from "./recent-tree.ts";

const LENGTH_BYTES = 4;

/** The counters are totals of this layer and those below it. */
interface Header {
  readonly key: string;
  readonly position: AllocatorPosition;
  /** The places in the image of the state's last chunks. */
  readonly indexes: readonly number[];
  /** Of the log and those chunks' hashes, because nothing else verifies the list of chunks. */
  readonly checksum: string;
  readonly counts: OverlayCounts;
  readonly dropped: Dropped["counts"];
  readonly expandedBytes: number;
  readonly blobBytes: number;
}

const computeChecksum = (log: readonly Uint8Array[], hashes: Uint8Array): string =>
  hash("sha256", Buffer.concat([...log, hashes]));

/** @returns whole chunks */
function joinBlocks(blocks: readonly Buffer[]): Buffer {
  const used = blocks.reduce((sum, { length }) => sum + LENGTH_BYTES + length, LENGTH_BYTES);
  const bytes = Buffer.alloc(Math.ceil(used / CHUNK_SIZE_BYTES) * CHUNK_SIZE_BYTES);
  let at = 0;
  for (const block of blocks) {
    at = bytes.writeUInt32LE(block.length, at);
    at += block.copy(bytes, at);
  }
  return bytes;
}

function explainDamage<T>(layer: number, work: () => T): T {
  try {
    return work();
  } catch (cause) {
    const text = `the saved state of layer ${layer + 1} is damaged`;
    throw new AppError("artifact_corrupt", text, { meta: { layer }, cause });
  }
}

export class LayerStates {
  /** Layers must be applied to this tree. */
  readonly tree: LoggedTree;
  /** The bytes of the files of each layer that was restored or saved. */
  readonly layerBytes: number[] = [];
  readonly #writer: Ext4Writer;
  readonly #packs: PackOutput;
  readonly #input: Pick<PackedOutput, "keys" | "states">;
  #totalBytes = 0;

  constructor(writer: Ext4Writer, packs: PackOutput, input: Pick<PackedOutput, "keys" | "states">) {
    this.tree = new LoggedTree(writer);
    this.#writer = writer;
    this.#packs = packs;
    this.#input = input;
  }

  /**
   * Brings a new run to the end of the given states.
   * @returns their number
   * @throws AppError artifact_corrupt
   */
  async restore(run: LayerRun, recent: RecentTree): Promise<number> {
    const layers = this.#input.states.map((state, layer) =>
      explainDamage(layer, () => this.#readLayer(state, layer)),
    );
    const checksums = layers.map(({ header }) => header.checksum);
    const inTree = recent.restore(this.#writer, checksums);
    for (const [layer, { header, log, hashes }] of layers.entries()) {
      explainDamage(layer, () => {
        if (layer >= inTree) for (const block of log) replayBlock(this.#writer, block);
      });
      this.#adoptLayer(run, header, hashes);
    }
    if (layers.length > inTree) recent.keep(this.#writer, checksums);
    // Every run begins by giving the root its default metadata, which belongs to no layer.
    this.tree.takeLog();
    await this.#writer.resume();
    return this.layerBytes.length;
  }

  #readLayer(state: LayerState, layer: number) {
    const [first = Buffer.alloc(0), ...log] = this.#readBlocks(state);
    const header = decodeBlock(first) as Header;
    const { key, indexes, checksum } = header;
    const hashes = state.hashes.subarray(state.hashes.length - indexes.length * CHUNK_HASH_BYTES);
    if (key !== this.#input.keys[layer] || checksum !== computeChecksum(log, hashes)) {
      throw new Error("the state does not match its key or its checksum");
    }
    return { header, log, hashes };
  }

  #adoptLayer(run: LayerRun, header: Header, hashes: Uint8Array): void {
    const { position, indexes } = header;
    this.#writer.adoptLayer({ position, chunks: { indexes, hashes } });
    Object.assign(run.overlay.counts, header.counts);
    run.overlay.dropped.counts = header.dropped;
    run.expandedBytes = header.expandedBytes;
    run.blobBytes = header.blobBytes;
    this.#count(header.counts);
  }

  #readBlocks(state: LayerState): Buffer[] {
    let rest: Buffer = Buffer.alloc(0);
    let next = 0;
    const take = (length: number): Buffer => {
      const pieces = [rest];
      for (let have = rest.length; have < length; have += CHUNK_SIZE_BYTES) {
        pieces.push(this.#packs.readChunk(chunkHash(state, next++)));
      }
      const bytes = pieces.length === 1 ? rest : Buffer.concat(pieces);
      rest = bytes.subarray(length);
      return bytes.subarray(0, length);
    };
    const blocks: Buffer[] = [];
    for (let length: number; (length = take(LENGTH_BYTES).readUInt32LE()) > 0;) {
      blocks.push(take(length));
    }
    return blocks;
  }

  /** Call it after each layer. @returns undefined for a layer without a key */
  async save(run: LayerRun): Promise<LayerState | undefined> {
    const key = this.#input.keys[this.layerBytes.length];
    const log = this.tree.takeLog();
    if (key === undefined) return undefined;
    const { position, chunks } = await this.#writer.endLayer();
    const { overlay, expandedBytes, blobBytes } = run;
    const header: Header = {
      key,
      position,
      indexes: chunks.indexes,
      checksum: computeChecksum(log, chunks.hashes),
      counts: overlay.counts,
      dropped: overlay.dropped.counts,
      expandedBytes,
      blobBytes,
    };
    const bytes = joinBlocks([encodeBlock(header), ...log]);
    const own = Array.from({ length: bytes.length / CHUNK_SIZE_BYTES }, (_, at) =>
      hash("sha256", bytes.subarray(at * CHUNK_SIZE_BYTES, (at + 1) * CHUNK_SIZE_BYTES), "buffer"),
    );
    await this.#packs.write(0, bytes, own).catch((error: unknown) => {
      throw toWriteFailure(error);
    });
    this.#packs.flush();
    await this.#writer.resume();
    this.#count(overlay.counts);
    const hashes = new Uint8Array(Buffer.concat([...own, chunks.hashes]));
    const sizeBytes = (hashes.length / CHUNK_HASH_BYTES) * CHUNK_SIZE_BYTES;
    return { sizeBytes, chunkSizeBytes: CHUNK_SIZE_BYTES, hashes };
  }

  #count({ bytes }: OverlayCounts): void {
    this.layerBytes.push(bytes - this.#totalBytes);
    this.#totalBytes = bytes;
  }
}
