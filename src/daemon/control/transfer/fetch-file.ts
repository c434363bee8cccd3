/** Gives a file the content of a manifest, from similar files of this node and from a source. */
import { hash } from "node:crypto";
import PQueue from "p-queue";
import {
  AppError,
  CHUNK_HASH_BYTES,
  allEnded,
  chunkCount,
  chunkHash,
  decodeChunkManifest,
  isHole,
  listDataChunks,
  slicesInTurns,
  type ChunkManifest,
  type HashChunks,
  type TransferFile,
  type WritableFile,
} from "../../../domain/index.ts";
import { toRuns } from "./chunk-runs.ts";
import type { TransferDeps } from "./deps.ts";
import {
  MIN_CHUNK_BYTES,
  RESPONSE_BYTES,
  type ChunkSource,
  type Transfer,
} from "./transfer-rpc.ts";

/** Simultaneous requests of one transfer, so that the round trips overlap. */
const PARALLEL_REQUESTS = 4;
/** Requests shrink and grow, so that they stay below their time limit under any `upload_limit`. */
const REQUEST_MS = { fast: 1_000, slow: 4_000 };
const FIRST_REQUEST_BYTES = RESPONSE_BYTES / 8;
/**
 * Smaller files reserve no space, because measuring the disk would keep a moving guest suspended.
 */
const UNRESERVED_BYTES = 8 * RESPONSE_BYTES;
const CHUNKS_PER_TURN = 16_384;

export interface WantedFile extends TransferFile {
  readonly path: string;
}

interface SimilarFile {
  readonly path: string;
  readonly manifest: ChunkManifest;
}

interface Output {
  readonly wanted: WantedFile;
  readonly manifest: ChunkManifest;
  readonly file: WritableFile;
}

/** @throws AppError artifact_corrupt, and what the source throws */
export async function fetchManifest(
  source: ChunkSource,
  { digest, size_bytes: sizeBytes }: Pick<TransferFile, "digest" | "size_bytes">,
): Promise<ChunkManifest> {
  const parts: Uint8Array[] = [];
  const maxParts = 1 + ((sizeBytes / MIN_CHUNK_BYTES + 2) * CHUNK_HASH_BYTES) / RESPONSE_BYTES;
  do parts.push(await source.manifest(digest, parts.length * RESPONSE_BYTES));
  while (parts.at(-1)?.length === RESPONSE_BYTES && parts.length <= maxParts);
  const bytes = Buffer.concat(parts);
  const manifest = `sha256:${hash("sha256", bytes)}` === digest && decodeChunkManifest(bytes);
  if (manifest && manifest.sizeBytes === sizeBytes && manifest.chunkSizeBytes <= RESPONSE_BYTES) {
    return manifest;
  }
  throw new AppError("artifact_corrupt", `the manifest of ${digest} does not match it`);
}

/** A collision costs only a request, because every chunk is verified. */
const hashKey = ({ hashes }: ChunkManifest, index: number): number =>
  hashes
    .subarray(index * CHUNK_HASH_BYTES, index * CHUNK_HASH_BYTES + 6)
    .reduce((key, byte) => key * 256 + byte, 0);

/** Returns the chunks whose bytes, given one after the other, do not match the manifest. */
export async function findMismatches(
  hashChunks: HashChunks,
  manifest: ChunkManifest,
  indexes: readonly number[],
  bytes: Uint8Array,
): Promise<number[]> {
  const found = { ...manifest, hashes: await hashChunks(bytes, manifest.chunkSizeBytes) };
  return indexes.filter(
    (index, at) => Buffer.compare(chunkHash(found, at), chunkHash(manifest, index)) !== 0,
  );
}

/**
 * Fetches the files of one transfer. Flushes nothing.
 * @throws AppError chunk_mismatch, artifact_corrupt, disk_space_low, and what the source throws
 */
export class FileFetcher {
  readonly #deps: TransferDeps;
  readonly #transfer: Transfer;
  readonly #requests = new PQueue({ concurrency: PARALLEL_REQUESTS });
  #requestBytes = FIRST_REQUEST_BYTES;

  constructor(deps: TransferDeps, transfer: Transfer) {
    this.#deps = deps;
    this.#transfer = transfer;
  }

  /** Creates the file. After a failure the caller removes it. */
  async fetch(wanted: WantedFile, similar: readonly SimilarFile[]): Promise<ChunkManifest> {
    const { files, space } = this.#deps;
    const manifest = await this.#requests.add(() => fetchManifest(this.#transfer.source, wanted));
    const lacking = new Set(listDataChunks(manifest));
    const bytes = lacking.size * manifest.chunkSizeBytes;
    const reservation = bytes > UNRESERVED_BYTES ? await space.reserve(bytes, "fetch") : undefined;
    await this.#write(wanted, manifest, "create", async (output) => {
      for (const from of similar) await this.#copyChunks(output, from, lacking);
      await this.#fetchChunks(output, [...lacking]);
    }).finally(() => reservation?.release());
    await files.noteIntact(wanted.path, { digest: wanted.digest, manifest });
    return manifest;
  }

  /**
   * Corrects a file in place, so that all its links and the VMs that have it open get the repair.
   * @param present what the file has now, if it can be read
   */
  async repair(wanted: WantedFile, present: ChunkManifest | undefined): Promise<void> {
    const manifest = await fetchManifest(this.#transfer.source, wanted);
    const wrong = Array.from({ length: chunkCount(manifest) }, (_, index) => index).filter(
      (index) =>
        present === undefined || index >= chunkCount(present)
          ? !isHole(manifest, index)
          : Buffer.compare(chunkHash(present, index), chunkHash(manifest, index)) !== 0,
    );
    await this.#write(wanted, manifest, "repair", (output) => this.#fetchChunks(output, wrong));
  }

  async #write(
    wanted: WantedFile,
    manifest: ChunkManifest,
    mode: "create" | "repair",
    fill: (output: Output) => Promise<void>,
  ): Promise<void> {
    const file = await this.#deps.files.open(wanted.path, manifest.sizeBytes, mode);
    await fill({ wanted, manifest, file }).finally(() => file.close());
  }

  /** Looks chunks up by their content, because a merge or a new page shifts all later chunks. */
  async #copyChunks(output: Output, from: SimilarFile, lacking: Set<number>): Promise<void> {
    const { files, clock } = this.#deps;
    const { manifest } = output;
    if (lacking.size === 0 || from.manifest.chunkSizeBytes !== manifest.chunkSizeBytes) return;
    const places = new Map<number, number>();
    for await (const some of slicesInTurns(clock, listDataChunks(from.manifest), CHUNKS_PER_TURN)) {
      for (const index of some) places.set(hashKey(from.manifest, index), index);
    }
    const placeOf = (index: number): number => places.get(hashKey(manifest, index)) ?? -1;
    const known = [...lacking].filter((index) => placeOf(index) >= 0);
    await this.#inBatches(manifest, known, "local", async (batch) => {
      const runs = toRuns(from.manifest, batch.map(placeOf));
      // If the similar file is damaged or was collected, its chunks are fetched from the source.
      const bytes = await files.read(from.path, runs).catch(() => new Uint8Array());
      const wrong = await findMismatches(files.hashChunks, manifest, batch, bytes);
      if (wrong.length === batch.length) return;
      await this.#store(output, batch, bytes);
      for (const index of batch) if (!wrong.includes(index)) lacking.delete(index);
    });
  }

  #fetchChunks(output: Output, indexes: readonly number[]): Promise<void> {
    const { files, clock } = this.#deps;
    const { manifest, wanted } = output;
    return this.#inBatches(manifest, indexes, "remote", async (batch) => {
      const began = clock.monotonic();
      const bytes = await this.#transfer.source.chunks(wanted.digest, batch);
      const tookMs = clock.monotonic() - began;
      if (tookMs < REQUEST_MS.fast) {
        this.#requestBytes = Math.min(
          RESPONSE_BYTES,
          Math.max(this.#requestBytes, 4 * bytes.length),
        );
      } else if (tookMs > REQUEST_MS.slow) this.#requestBytes = bytes.length / 2;
      const [wrong] = await findMismatches(files.hashChunks, manifest, batch, bytes);
      if (wrong !== undefined)
        throw new AppError(
          "chunk_mismatch",
          `chunk ${wrong} of ${wanted.name} does not match its hash`,
        );
      await this.#store(output, batch, bytes);
    });
  }

  async #store(
    { manifest, file }: Output,
    indexes: readonly number[],
    bytes: Uint8Array,
  ): Promise<void> {
    let at = 0;
    for (const { start, length } of toRuns(manifest, indexes))
      await file.write(start, bytes.subarray(at, (at += length)));
    this.#transfer.onProgress();
  }

  async #inBatches(
    { chunkSizeBytes }: ChunkManifest,
    indexes: readonly number[],
    from: "local" | "remote",
    take: (batch: readonly number[]) => Promise<void>,
  ): Promise<void> {
    let next = 0;
    const takeNext = async (): Promise<void> => {
      this.#transfer.signal.throwIfAborted();
      const bytes = from === "local" ? RESPONSE_BYTES : this.#requestBytes;
      const batch = indexes.slice(next, (next += Math.max(1, Math.floor(bytes / chunkSizeBytes))));
      if (batch.length > 0) await take(batch);
    };
    const work = async (): Promise<void> => {
      try {
        while (next < indexes.length) await this.#requests.add(takeNext);
      } finally {
        // After a failure the other workers stop as well.
        next = indexes.length;
      }
    };
    await allEnded(Array.from({ length: PARALLEL_REQUESTS }, work));
  }
}
