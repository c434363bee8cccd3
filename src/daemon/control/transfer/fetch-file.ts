/** Gives a file the content of a manifest, from its earlier version and from another node. */
import { hash } from "node:crypto";
import {
  AppError,
  CHUNK_HASH_BYTES,
  chunkHash,
  chunkLength,
  decodeChunkManifest,
  planChunks,
  slices,
  errorText,
  type CheckpointFiles,
  type ChunkManifest,
  type ChunkPlan,
  type WritableFile,
  type Log,
} from "../../../domain/index.ts";
import type { Space } from "../disk/space.ts";
import { toRuns } from "./chunk-runs.ts";
import { MIN_CHUNK_BYTES, RESPONSE_BYTES, type ChunkSource } from "./transfer-rpc.ts";

export interface FetchFileDeps {
  readonly files: CheckpointFiles;
  readonly space: Pick<Space, "reserve">;
  readonly source: ChunkSource;
  readonly signal: AbortSignal;
  readonly onProgress: (bytes: number) => void;
}

export interface FetchedFile {
  readonly path: string;
  /** Blank if the file has changed on the other node while it was fetched. */
  readonly digest: string;
  /** Describes what the file has here. */
  readonly manifest: ChunkManifest;
}

export interface WantedFile {
  /** For messages. Default: the digest. */
  readonly name?: string;
  readonly digest: string;
  readonly sizeBytes: number;
  /** For a new file. If it is the earlier version's path, that is always changed in place. */
  readonly path: string;
  /** A guest is writing to the other node's file, so chunks may differ from the manifest. */
  readonly isChanging: boolean;
  /** The earlier version is neither changed nor removed. */
  readonly keepsEarlier?: boolean;
}

/** Requests under way for one file, which hide the round trips. */
const PARALLEL_REQUESTS = 3;

/** @throws AppError artifact_corrupt, and what the source throws */
export async function fetchManifest(
  { source }: Pick<FetchFileDeps, "source">,
  { digest, sizeBytes }: Pick<WantedFile, "digest" | "sizeBytes">,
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

/**
 * Does not flush the file. After a failure the content of both versions is unknown.
 * @throws AppError chunk_mismatch, artifact_corrupt, disk_space_low, and what the source throws
 */
export async function fetchFile(
  deps: FetchFileDeps,
  wanted: WantedFile,
  earlier: FetchedFile | undefined,
): Promise<FetchedFile> {
  if (earlier?.digest === wanted.digest && wanted.keepsEarlier !== true) return earlier;
  const { files, space } = deps;
  const manifest = await fetchManifest(deps, wanted);
  const { keepsEarlier = false } = wanted;
  const place = keepsEarlier ? "other" : earlier?.path === wanted.path ? "same" : undefined;
  const plan = planChunks(manifest, earlier?.manifest, place);
  const path = plan.isInPlace && earlier !== undefined ? earlier.path : wanted.path;
  const bytes = (plan.fetch.length + plan.copy.length) * manifest.chunkSizeBytes;
  // Measuring the disk for each small file would lengthen the guest's stop.
  const reservation = bytes > 8 * RESPONSE_BYTES ? await space.reserve(bytes, "fetch") : undefined;
  try {
    const file = await files.open(path, manifest.sizeBytes);
    try {
      const [isExact] = await allEnded([
        fetchChunks(deps, wanted, { manifest, file }, plan.fetch),
        writeKnownChunks(deps, { manifest, file }, plan, earlier?.path ?? path),
      ]);
      if (earlier && earlier.path !== path && !keepsEarlier) await files.remove(earlier.path);
      return { path, manifest, digest: isExact === true ? wanted.digest : "" };
    } finally {
      await file.close();
    }
  } finally {
    reservation?.release();
  }
}

/**
 * Hashes a file that this node has stored.
 * @returns undefined if the file is missing, unreadable or has other content, which is logged
 * @throws the signal's reason: an interrupted check says nothing about the file
 */
export async function verifyFile(
  { files, log }: { readonly files: CheckpointFiles; readonly log: Log },
  { name, path, digest }: { readonly name: string; readonly path: string; readonly digest: string },
  options: Parameters<CheckpointFiles["manifest"]>[1],
): Promise<FetchedFile | undefined> {
  let reason = `it does not match ${digest}`;
  try {
    const found = await files.manifest(path, options);
    if (found.digest === digest) return { ...found, path };
  } catch (error) {
    options.signal.throwIfAborted();
    reason = errorText(error);
  }
  log.warn("a file of a checkpoint is damaged", { file: name, path, reason });
  return undefined;
}

/** Like `Promise.all`, but no work is under way any more when it rejects. */
export async function allEnded<T>(work: readonly Promise<T>[]): Promise<T[]> {
  await Promise.allSettled(work);
  return Promise.all(work);
}

interface Output {
  readonly manifest: ChunkManifest;
  readonly file: WritableFile;
}

async function writeKnownChunks(
  { files, signal, onProgress }: FetchFileDeps,
  { manifest, file }: Output,
  { copy, clear }: ChunkPlan,
  earlierPath: string,
): Promise<undefined> {
  const from = (at: number): number => copy[at]?.[1] ?? 0;
  const indexes = copy.map(([index]) => index);
  for (const run of toRuns(manifest, indexes, (at) => from(at) === from(at - 1) + 1)) {
    signal.throwIfAborted();
    const start = from(run.at) * manifest.chunkSizeBytes;
    await file.write(run.start, await files.read(earlierPath, start, run.length));
    onProgress(run.length);
  }
  for (const { start, length } of toRuns(manifest, clear)) {
    await file.write(start, new Uint8Array(length));
  }
}

/** @returns false if a chunk had changed. The manifest then has the hash of what was written. */
async function fetchChunks(
  { source, signal, onProgress }: FetchFileDeps,
  { digest, name = digest, isChanging }: WantedFile,
  { manifest, file }: Output,
  indexes: readonly number[],
): Promise<boolean> {
  const batches = [...slices(indexes, Math.floor(RESPONSE_BYTES / manifest.chunkSizeBytes))];
  let isExact = true;
  const take = async (batch: readonly number[]): Promise<void> => {
    const bytes = await source.chunks(digest, batch);
    let at = 0;
    for (const index of batch) {
      const length = chunkLength(manifest, index);
      const chunk = bytes.subarray(at, (at += length));
      const found = hash("sha256", chunk, "buffer");
      if (found.equals(chunkHash(manifest, index))) continue;
      if (!isChanging || chunk.length !== length) {
        throw new AppError("chunk_mismatch", `chunk ${index} of ${name} does not match its hash`);
      }
      manifest.hashes.set(found, index * CHUNK_HASH_BYTES);
      isExact = false;
    }
    at = 0;
    for (const { start, length } of toRuns(manifest, batch)) {
      await file.write(start, bytes.subarray(at, (at += length)));
    }
    onProgress(bytes.length);
  };
  const work = async (): Promise<void> => {
    try {
      for (let batch; (batch = batches.shift()) !== undefined;) {
        signal.throwIfAborted();
        if (batch.length > 0) await take(batch);
      }
    } finally {
      // After a failure the other requesters stop as well.
      batches.length = 0;
    }
  };
  await allEnded(Array.from({ length: PARALLEL_REQUESTS }, work));
  return isExact;
}
