/** Reads and verifies an image whose chunks are in packs. */
import { hash } from "node:crypto";
import { Readable } from "node:stream";
import { setImmediate as nextTurn } from "node:timers/promises";
import {
  AppError,
  CHUNK_HASH_BYTES,
  CHUNK_SIZE_BYTES,
  chunkCount,
  chunkHash,
  chunkLength,
  isHole,
  listDataChunks,
  slices,
  type ChunkManifest,
  type ReadableArtifact,
  type VerifyOptions,
} from "../../domain/index.ts";
import {
  ENTRY_BYTES,
  encodeEntry,
  splitEntries,
  toKey,
  type ChunkLocation,
} from "../../formats/packs/entries.ts";
import { readRecords, verifyRecord } from "../../formats/packs/pack-file.ts";
import type { PackStore } from "./pack-store.ts";

/** 8 MiB: about one stretch a second at the scrub's pace. */
const STRETCH_CHUNKS = 128;
const STREAM_BYTES = 1024 * 1024;

type Find = (hash: Uint8Array) => ChunkLocation | undefined;

const missingChunk = (index: number): AppError =>
  new AppError("artifact_source_missing", `chunk ${index} is missing or damaged`);

/** Returns an entry for each chunk, and an empty entry for a hole. */
export function locateChunks(find: Find, manifest: ChunkManifest, indexes: readonly number[]) {
  const entries = new Uint8Array(indexes.length * ENTRY_BYTES);
  for (const [n, index] of indexes.entries()) {
    if (isHole(manifest, index)) continue;
    const location = find(chunkHash(manifest, index));
    if (location === undefined) throw missingChunk(index);
    entries.set(encodeEntry(chunkHash(manifest, index), location), n * ENTRY_BYTES);
  }
  return entries;
}

/** Returns verified chunks, and undefined for those that are missing or damaged. */
export async function readByHash(dir: string, find: Find, hashes: readonly Uint8Array[]) {
  const read = async (wanted: readonly Uint8Array[]) => {
    const records = await readRecords(dir, wanted.map(find));
    return wanted.map((hash, n) => records[n] && verifyRecord(records[n], hash));
  };
  const chunks = await read(hashes);
  for (const [n, hash] of hashes.entries()) {
    // The collector may have moved the chunk during the read.
    if (chunks[n] === undefined && find(hash) !== undefined) [chunks[n]] = await read([hash]);
  }
  return chunks;
}

/** @throws AppError artifact_source_missing */
export async function readPackedChunks(
  dir: string,
  find: Find,
  manifest: ChunkManifest,
  indexes: readonly number[],
): Promise<Uint8Array[]> {
  const invalid = indexes.find((index) => index < 0 || index >= chunkCount(manifest));
  if (invalid !== undefined) throw missingChunk(invalid);
  const data = indexes.filter((index) => !isHole(manifest, index));
  const hashes = data.map((index) => chunkHash(manifest, index));
  const found = await readByHash(dir, find, hashes);
  let next = 0;
  return indexes.map((index) => {
    const chunk = isHole(manifest, index)
      ? new Uint8Array(chunkLength(manifest, index))
      : found[next++];
    if (chunk === undefined) throw missingChunk(index);
    return chunk;
  });
}

export async function openPackedImage(
  store: PackStore,
  manifest: ChunkManifest,
): Promise<ReadableArtifact> {
  const session = store.begin({ isQuiet: true });
  const close = async () => session.close();
  await session.keep(manifest).catch(async (error: unknown) => {
    await close();
    throw error;
  });
  return {
    async read(target, offset, length, position) {
      const end = Math.min(position + length, manifest.sizeBytes);
      const indexes: number[] = [];
      for (let n = Math.floor(position / CHUNK_SIZE_BYTES); n * CHUNK_SIZE_BYTES < end; n++) {
        if (!isHole(manifest, n)) indexes.push(n);
      }
      const chunks = await readPackedChunks(
        store.dir,
        (hash) => store.find(hash),
        manifest,
        indexes,
      );
      const bytesRead = Math.max(0, end - position);
      target.fill(0, offset, offset + bytesRead);
      for (const [n, chunk] of chunks.entries()) {
        const start = (indexes[n] ?? 0) * CHUNK_SIZE_BYTES;
        const from = Math.max(position, start);
        target.set(chunk.subarray(from - start, end - start), offset + from - position);
      }
      return { bytesRead };
    },
    close,
  };
}

/** Closes the image at the end, and when the reader gives up, even before its first byte. */
export function streamRange(image: ReadableArtifact, start: number, end: number): Readable {
  let at = start;
  return new Readable({
    read() {
      const bytes = Buffer.allocUnsafeSlow(Math.max(0, Math.min(STREAM_BYTES, end - at)));
      image.read(bytes, 0, bytes.length, at).then(
        async ({ bytesRead }) => {
          at += bytesRead;
          // Gigabytes of holes need no read, and would otherwise all come in one turn.
          await nextTurn();
          this.push(bytesRead === 0 ? null : bytes.subarray(0, bytesRead));
        },
        (error: unknown) => this.destroy(error as Error),
      );
    },
    destroy: (error, done) => void image.close().then(() => done(error)),
  });
}

export class PackedImageCheck {
  readonly #store: PackStore;
  /** Missing chunks for which all packs were searched in vain. Many images may share them. */
  readonly #searched = new Set<string>();

  constructor(store: PackStore) {
    this.#store = store;
  }

  /**
   * Makes the index forget the image's damaged chunks, so that a fetch or a conversion replaces
   * them for all images.
   * @returns the indexes of the chunks that are missing afterwards
   */
  async findCorruptChunks(manifest: ChunkManifest, options: VerifyOptions): Promise<number[]> {
    const session = this.#store.begin({ isQuiet: true });
    try {
      const unlisted = await session.keep(manifest);
      if (options.skipsReading === true) return unlisted;
      await this.#dropDamaged(manifest, options);
      const lacking = await session.keep(manifest);
      const [first] = lacking.map((index) => toKey(chunkHash(manifest, index)));
      if (first === undefined || this.#searched.has(first)) return lacking;
      await this.#store.whileCollecting(({ packs }) =>
        this.#store.restoreIndex(packs, options.signal),
      );
      const lost = await session.keep(manifest);
      if (lost[0] !== undefined) this.#searched.add(toKey(chunkHash(manifest, lost[0])));
      return lost;
    } finally {
      session.close();
    }
  }

  async #dropDamaged(manifest: ChunkManifest, { signal, pace, checked }: VerifyOptions) {
    const store = this.#store;
    for (const indexes of slices(listDataChunks(manifest), STRETCH_CHUNKS)) {
      signal?.throwIfAborted();
      const hashes = Buffer.concat(indexes.map((index) => chunkHash(manifest, index)));
      const stretch = hash("sha256", hashes, "base64");
      if (checked?.has(stretch) === true) continue;
      await pace?.(indexes.length * CHUNK_SIZE_BYTES);
      const entries: Buffer[] = [];
      for (let at = 0; at < hashes.length; at += CHUNK_HASH_BYTES) {
        const hash = hashes.subarray(at, at + CHUNK_HASH_BYTES);
        const location = store.find(hash);
        if (store.isKept(location)) entries.push(encodeEntry(hash, location));
      }
      const input = { dir: store.dir, entries: new Uint8Array(Buffer.concat(entries)) };
      const damaged = await store.runTask("findDamaged", input, signal);
      await store.index.remove(damaged);
      for (const entry of splitEntries(damaged)) this.#searched.delete(toKey(entry));
      // The damaged chunks count as missing from now on, in every image.
      checked?.add(stretch);
    }
  }
}
