/** Describes files of this node by their digests, and serves their manifests and chunks. */
import {
  AppError,
  allEnded,
  chunkCount,
  encodeChunkManifest,
  isAppError,
  isSharedContent,
  type ChunkManifest,
  type SandboxFile,
  type TransferFile,
} from "../../../domain/index.ts";
import { toRuns } from "./chunk-runs.ts";
import type { TransferDeps } from "./deps.ts";
import { RESPONSE_BYTES, type ChunkSource } from "./transfer-rpc.ts";

interface OfferedFile {
  readonly path: string;
  readonly manifest: ChunkManifest;
  encoded?: Uint8Array;
}

type OfferDeps = Pick<TransferDeps, "files" | "content">;

export class Offer implements ChunkSource {
  readonly #deps: OfferDeps;
  /** By digest. */
  readonly #offered = new Map<string, OfferedFile>();

  constructor(deps: OfferDeps) {
    this.#deps = deps;
  }

  /**
   * Serves the files from now on. They must not change while they are offered.
   * @throws AppError artifact_source_missing, artifact_corrupt, or the signal's reason
   */
  add(files: readonly SandboxFile[], signal: AbortSignal): Promise<TransferFile[]> {
    return allEnded(files.map((file) => this.#add(file, signal)));
  }

  async #add(file: SandboxFile, signal: AbortSignal): Promise<TransferFile> {
    const { files, content } = this.#deps;
    const { name, path, chunkBytes, series, isFullMemory = false } = file;
    const { digest, manifest } = await files.manifest(file, { signal }).catch((cause: unknown) => {
      signal.throwIfAborted();
      throw new AppError("artifact_source_missing", `${name} cannot be read at ${path}`, { cause });
    });
    if (file.digest !== undefined && file.digest !== digest) {
      content.setSuspect(file.digest, true);
      throw new AppError("artifact_corrupt", `the copy of ${name} at ${path} is damaged`);
    }
    this.#offered.set(digest, { path, manifest });
    const described = {
      name,
      digest,
      size_bytes: manifest.sizeBytes,
      series,
      is_base: isFullMemory,
    };
    if (isSharedContent(described)) await content.add({ path, digest, chunkBytes });
    return described;
  }

  /** Has the scrub verify the files, if a receiver's error says that one of them is damaged. */
  noteFailure(error: unknown): void {
    if (!isAppError(error, "chunk_mismatch")) return;
    for (const digest of this.#offered.keys()) this.#deps.content.setSuspect(digest, true);
  }

  async manifest(digest: string, offset: number): Promise<Uint8Array> {
    const file = this.#find(digest);
    file.encoded ??= encodeChunkManifest(file.manifest);
    return file.encoded.subarray(offset, offset + RESPONSE_BYTES);
  }

  /** @throws AppError wire_invalid, artifact_source_missing */
  async chunks(digest: string, indexes: readonly number[]): Promise<Uint8Array> {
    const { path, manifest } = this.#find(digest);
    const isTooMany = indexes.length * manifest.chunkSizeBytes > RESPONSE_BYTES;
    if (isTooMany || indexes.some((index) => index >= chunkCount(manifest))) {
      throw new AppError("wire_invalid", `the request for chunks of ${digest} is not valid`);
    }
    return this.#deps.files.read(path, toRuns(manifest, indexes)).catch((cause: unknown) => {
      throw new AppError("artifact_source_missing", `${path} cannot be read`, { cause });
    });
  }

  #find(digest: string): OfferedFile {
    const file = this.#offered.get(digest);
    if (file !== undefined) return file;
    throw new AppError("artifact_source_missing", `${digest} is no longer offered`);
  }
}
