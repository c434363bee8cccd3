/**
 * Saves what each layer adds to a conversion, and continues a conversion from such states. A state
 * has only its own layer's changes, so it costs what that layer costs.
 *
 * A state is a list of chunks, which the chunk store verifies, collects and transfers like any
 * others. The first chunks have blocks, each after its length as u32 (little-endian): a `Header`,
 * the blocks of the tree's log, and an empty one. The last chunks are those of the layer's files.
 *
 * A conversion to format 2 adds its `SavedMetadata` in between: more blocks, another empty block,
 * and the chunks of metadata. Conversions to format 1 skip that part.
 */
import { hash } from "node:crypto";
import type { LayerState, PackedBuildHooks, PackedOutput } from "../domain/index.ts";
import { AppError, CHUNK_HASH_BYTES, CHUNK_SIZE_BYTES, chunkHash } from "../domain/core.ts";
import type { Dropped } from "../formats/tar/dropped.ts";
import type { AllocatorPosition } from "./ext4/allocator.ts";
import type { PackOutput } from "./ext4/pack-output.ts";
import { LoggedTree, replayBlock } from "./ext4/tree-log.ts";
import { decodeBlock, encodeBlock } from "./ext4/value-blocks.ts";
import type { Ext4Writer, LayerData } from "./ext4/writer.ts";
import { METADATA_VERSION, type LayerMetadata, type SavedMetadata } from "./layer-metadata.ts";
import type { LayerRun } from "./layers/layer-stream.ts";
import type { OverlayCounts } from "./layers/overlay.ts";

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
  readonly metadata?: {
    readonly version: number;
    readonly hashBytes: number;
    readonly checksum: string;
  };
}

interface Layer {
  readonly header: Header;
  readonly log: readonly Buffer[];
  readonly data: LayerData;
  readonly saved: SavedMetadata | undefined;
}

interface StatesInput
  extends Pick<PackedOutput, "keys" | "states">, Pick<PackedBuildHooks, "onState"> {
  /** Absent for format 1. */
  readonly metadata: LayerMetadata | undefined;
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
  readonly #input: StatesInput;
  #totalBytes = 0;

  constructor(writer: Ext4Writer, packs: PackOutput, input: StatesInput) {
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
  async restore(run: LayerRun): Promise<number> {
    const layers = this.#input.states.map((state, layer) =>
      explainDamage(layer, () => this.#readLayer(state, layer)),
    );
    const { metadata } = this.#input;
    if (metadata === undefined) this.#restoreTree(run, layers);
    else await this.#restoreMetadata(run, layers, metadata);
    // Every run begins by giving the root its default metadata, which belongs to no layer.
    this.tree.takeLog();
    await this.#writer.resume();
    return this.layerBytes.length;
  }

  #restoreTree(run: LayerRun, layers: readonly Layer[]): void {
    for (const [at, layer] of layers.entries()) {
      this.#replay(at, layer);
      this.#adoptLayer(run, layer);
    }
  }

  /** From the first state without metadata on, replays the logs and saves the states again. */
  async #restoreMetadata(run: LayerRun, layers: readonly Layer[], metadata: LayerMetadata) {
    let isReplaying = false;
    for (const [at, layer] of layers.entries()) {
      const { data, saved } = layer;
      this.#adoptLayer(run, layer);
      if (saved !== undefined && !isReplaying) {
        explainDamage(at, () => metadata.adopt(data, saved));
        continue;
      }
      isReplaying = true;
      run.signal?.throwIfAborted();
      this.#replay(at, layer);
      await this.#store(at, { ...layer, saved: await metadata.write(run, data) });
    }
  }

  #replay(at: number, { log }: Layer): void {
    explainDamage(at, () => log.forEach((block) => replayBlock(this.#writer, block)));
  }

  #readLayer(state: LayerState, layer: number): Layer {
    const readBlocks = this.#openBlocks(state);
    const [first = Buffer.alloc(0), ...log] = readBlocks();
    const header = decodeBlock(first) as Header;
    const { key, position, indexes, checksum, metadata } = header;
    const dataStart = state.hashes.length - indexes.length * CHUNK_HASH_BYTES;
    const hashes = state.hashes.subarray(dataStart);
    if (key !== this.#input.keys[layer] || checksum !== computeChecksum(log, hashes)) {
      throw new Error("the state does not match its key or its checksum");
    }
    let saved: SavedMetadata | undefined;
    if (this.#input.metadata !== undefined && metadata?.version === METADATA_VERSION) {
      const start = dataStart - metadata.hashBytes;
      saved = { blocks: readBlocks(), hashes: state.hashes.subarray(start, dataStart) };
      if (metadata.checksum !== computeChecksum(saved.blocks, saved.hashes)) {
        throw new Error("the state's metadata does not match its checksum");
      }
    }
    return { header, log, data: { position, chunks: { indexes, hashes } }, saved };
  }

  #adoptLayer(run: LayerRun, { header, data }: Layer): void {
    this.#writer.adoptLayer(data);
    Object.assign(run.overlay.counts, header.counts);
    run.overlay.dropped.counts = header.dropped;
    run.expandedBytes = header.expandedBytes;
    run.blobBytes = header.blobBytes;
    this.#count(header.counts);
  }

  /** Returns a function that reads the blocks up to the next empty block. */
  #openBlocks(state: LayerState): () => Buffer[] {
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
    return () => {
      const blocks: Buffer[] = [];
      for (let length: number; (length = take(LENGTH_BYTES).readUInt32LE()) > 0;) {
        blocks.push(take(length));
      }
      return blocks;
    };
  }

  /** Call it after each layer. A layer without a key gets no state. */
  async save(run: LayerRun): Promise<void> {
    const at = this.layerBytes.length;
    const key = this.#input.keys[at];
    const log = this.tree.takeLog();
    const data = await this.#writer.endLayer();
    const saved = await this.#input.metadata?.write(run, data);
    await this.#writer.resume();
    if (key === undefined) return;
    const { position, chunks } = data;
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
    await this.#store(at, { header, log, data, saved });
    this.#count(overlay.counts);
  }

  async #store(at: number, { header, log, data, saved }: Layer): Promise<void> {
    const metadata: Header["metadata"] = saved && {
      version: METADATA_VERSION,
      hashBytes: saved.hashes.length,
      checksum: computeChecksum(saved.blocks, saved.hashes),
    };
    const more = saved === undefined ? [] : [Buffer.alloc(0), ...saved.blocks];
    const bytes = joinBlocks([encodeBlock({ ...header, metadata }), ...log, ...more]);
    const own: Uint8Array[] = [];
    for (let start = 0; start < bytes.length; start += CHUNK_SIZE_BYTES) {
      own.push(await this.#packs.store(bytes.subarray(start, start + CHUNK_SIZE_BYTES)));
    }
    this.#packs.flush();
    if (saved !== undefined) own.push(saved.hashes);
    const hashes = new Uint8Array(Buffer.concat([...own, data.chunks.hashes]));
    const sizeBytes = (hashes.length / CHUNK_HASH_BYTES) * CHUNK_SIZE_BYTES;
    this.#input.onState(at, { sizeBytes, chunkSizeBytes: CHUNK_SIZE_BYTES, hashes });
  }

  #count({ bytes }: OverlayCounts): void {
    this.layerBytes.push(bytes - this.#totalBytes);
    this.#totalBytes = bytes;
  }
}
