/**
 * Writes the root filesystems of a bundle or backup into packs while they are read. Until an image
 * is published, no manifest names its chunks, so the collector removes them after a refusal or crash.
 */
import {
  CHUNK_SIZE_BYTES,
  chunkHash,
  listDataChunks,
  type ArtifactStore,
  type ChunkManifest,
  type HashedChunk,
  type PackSession,
  type PackedArtifacts,
} from "../../../domain/index.ts";
import type { Reservation, Space } from "../disk/space.ts";
import { splitRun } from "./format.ts";
import type { FileSink } from "./read.ts";

/** 16 MiB, which wait in memory and then become one pack. */
const BATCH_CHUNKS = 256;

interface IncomingDeps {
  readonly store: Pick<ArtifactStore, "packed">;
  readonly space: Pick<Space, "reserve">;
}

export class IncomingPacks {
  readonly packed: PackedArtifacts;
  readonly #space: IncomingDeps["space"];
  readonly #session: PackSession;
  readonly #batch: HashedChunk[] = [];
  /** The part of the batch that the store lacks. */
  #newBytes = 0;
  #reservation: Reservation | undefined;

  private constructor(packed: PackedArtifacts, space: IncomingDeps["space"]) {
    this.packed = packed;
    this.#space = space;
    this.#session = packed.begin();
  }

  /** @returns undefined if this node's driver needs whole files */
  static open({ store: { packed }, space }: IncomingDeps): IncomingPacks | undefined {
    return packed?.isEnabled === true ? new IncomingPacks(packed, space) : undefined;
  }

  /**
   * Finishes the previous image, and reserves space for the chunks that the store lacks.
   * @param indexes the chunks that will be written
   * @throws AppError disk_space_low, storage_not_writable
   */
  async begin(
    manifest: ChunkManifest,
    indexes: readonly number[] = listDataChunks(manifest),
  ): Promise<FileSink> {
    await this.finish();
    const lacking = new Set(await this.#findLacking(manifest));
    const { length } = indexes.filter((index) => lacking.has(index));
    if (length > 0) {
      this.#reservation = await this.#space.reserve(length * CHUNK_SIZE_BYTES, "import");
    }
    return {
      write: async (position, run) => {
        // Also the chunks that the store has, because they replace damaged copies.
        for (const { index, bytes } of splitRun({ position, bytes: run })) {
          // A view would take the whole manifest along to the writing thread.
          this.#batch.push({ hash: new Uint8Array(chunkHash(manifest, index)), bytes });
          if (lacking.has(index)) this.#newBytes += CHUNK_SIZE_BYTES;
        }
        if (this.#batch.length >= BATCH_CHUNKS) await this.#flush();
      },
    };
  }

  /** Uses a session of its own, because a session keeps each manifest in memory. */
  #findLacking(manifest: ChunkManifest): Promise<number[]> {
    const session = this.packed.begin({ isQuiet: true });
    return session.keep(manifest).finally(() => session.close());
  }

  async #flush(): Promise<void> {
    if (this.#batch.length > 0) await this.#session.put(this.#batch.splice(0));
    this.#reservation?.wrote(this.#newBytes);
    this.#newBytes = 0;
  }

  /** Makes all written chunks part of the store. */
  finish(): Promise<void> {
    return this.#flush().finally(() => this.#reservation?.release());
  }

  /** Leaves the chunks of unpublished images to the collector. */
  close(): void {
    this.#reservation?.release();
    this.#session.close();
  }
}
