/**
 * An image that is being fetched into packs. The chunks that the store keeps already count as
 * present, so it needs no file of its own progress: a checkpoint makes its chunks part of the store.
 */
import {
  AppError,
  Bitfield,
  chunkCount,
  chunkHash,
  chunkLength,
  type ChunkManifest,
  type PackSession,
  type PartialArtifact,
} from "../../domain/index.ts";
import {
  decodeEntry,
  splitEntries,
  toKey,
  type ChunkLocation,
} from "../../formats/packs/entries.ts";
import { PackWriter } from "../../formats/packs/pack-writer.ts";
import type { PackStore } from "./pack-store.ts";
import { locateChunks, readPackedChunks } from "./packed-image.ts";

export interface PackedPartialDeps<Result> {
  readonly store: PackStore;
  readonly digest: string;
  readonly manifest: ChunkManifest;
  /** Called when the store keeps all chunks. */
  readonly publish: () => Promise<Result>;
  readonly release: () => void;
}

export class PackedPartial<Result> implements PartialArtifact<Result> {
  readonly digest: string;
  readonly manifest: ChunkManifest;
  readonly path: string;
  readonly have: Bitfield;
  readonly packs: NonNullable<PartialArtifact["packs"]>;
  readonly #deps: PackedPartialDeps<Result>;
  readonly #session: PackSession;
  readonly #writer: PackWriter;
  /** The entries of chunks that were written since the last checkpoint, by key. */
  readonly #unsaved = new Map<string, Buffer>();
  #saving: Promise<void> | undefined;
  #closed = false;

  private constructor(
    deps: PackedPartialDeps<Result>,
    session: PackSession,
    lacking: readonly number[],
  ) {
    const { manifest, store } = deps;
    this.#deps = deps;
    this.#session = session;
    this.#writer = new PackWriter(session.ticket);
    this.digest = deps.digest;
    this.manifest = manifest;
    this.path = store.dir;
    this.have = new Bitfield(chunkCount(manifest));
    const isLacking = new Set(lacking);
    for (let index = 0; index < this.have.length; index++) {
      if (!isLacking.has(index)) this.have.set(index);
    }
    this.packs = {
      ticket: session.ticket,
      onEntries: (entries) => {
        for (const entry of splitEntries(entries)) this.#unsaved.set(toKey(entry), entry);
      },
      locate: (indexes) => locateChunks(this.#find, manifest, indexes),
    };
  }

  static async open<Result>(deps: PackedPartialDeps<Result>): Promise<PackedPartial<Result>> {
    const session = deps.store.begin();
    try {
      return new PackedPartial(deps, session, await session.keep(deps.manifest));
    } catch (error) {
      session.close();
      throw error;
    }
  }

  readonly #find = (hash: Uint8Array): ChunkLocation | undefined => {
    const entry = this.#unsaved.get(toKey(hash));
    return entry === undefined ? this.#deps.store.find(hash) : decodeEntry(entry);
  };

  async writeChunk(index: number, bytes: Uint8Array): Promise<void> {
    if (bytes.length !== chunkLength(this.manifest, index)) {
      throw new AppError("chunk_mismatch", `chunk ${index} of ${this.digest} has the wrong length`);
    }
    const hash = chunkHash(this.manifest, index);
    // An image may have one chunk at many indexes.
    if (!this.#unsaved.has(toKey(hash))) {
      this.#writer.put(hash, bytes);
      this.packs.onEntries(this.#writer.takeEntries());
    }
    this.have.set(index);
  }

  async wrote(index: number): Promise<void> {
    this.have.set(index);
  }

  readChunks(indexes: readonly number[]): Promise<readonly Uint8Array[]> {
    return readPackedChunks(this.path, this.#find, this.manifest, indexes);
  }

  checkpoint(): Promise<void> {
    return (this.#saving ??= this.#save().finally(() => (this.#saving = undefined)));
  }

  async #save(): Promise<void> {
    const saved = [...this.#unsaved];
    if (saved.length === 0 || this.#closed) return;
    await this.#session.add(new Uint8Array(Buffer.concat(saved.map(([, entry]) => entry))));
    for (const [key] of saved) this.#unsaved.delete(key);
  }

  async finish(): Promise<Result> {
    try {
      await this.#saving;
      await this.checkpoint();
      return await this.#deps.publish();
    } finally {
      await this.close();
    }
  }

  async close(): Promise<void> {
    if (this.#closed) return;
    try {
      await this.#saving;
      await this.checkpoint();
    } finally {
      this.#closed = true;
      this.#session.close();
      this.#deps.release();
    }
  }
}
