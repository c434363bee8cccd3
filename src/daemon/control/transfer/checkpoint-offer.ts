/** Makes checkpoints of this node's files, and serves their manifests and chunks. */
import {
  AppError,
  CHUNK_SIZE_BYTES,
  chunkCount,
  encodeChunkManifest,
  type Checkpoint,
  type CheckpointFiles,
  type ChunkManifest,
  type SandboxFile,
} from "../../../domain/index.ts";
import { toRuns } from "./chunk-runs.ts";
import { RESPONSE_BYTES, type ChunkSource } from "./transfer-rpc.ts";

interface OfferedFile {
  readonly path: string;
  readonly manifest: ChunkManifest;
  encoded?: Uint8Array;
}

export class CheckpointOffer implements ChunkSource {
  readonly #files: CheckpointFiles;
  /** The files of the latest checkpoint, by digest. */
  #offered = new Map<string, OfferedFile>();

  constructor(files: CheckpointFiles) {
    this.#files = files;
  }

  /**
   * Hashes the files, and serves them instead of the earlier ones.
   * @throws AppError artifact_source_missing, or the signal's reason
   */
  async replace(
    own: readonly SandboxFile[],
    images: readonly SandboxFile[],
    signal: AbortSignal,
  ): Promise<Pick<Checkpoint, "files" | "volumes">> {
    const offered = new Map<string, OfferedFile>();
    const describe = async (file: SandboxFile) => {
      const { name, path, chunkBytes = CHUNK_SIZE_BYTES, series, isBase = false } = file;
      const options = { chunkBytes, isConstant: isBase || series !== undefined, signal };
      const { digest, manifest } = await this.#files
        .manifest(path, options)
        .catch((cause: unknown) => {
          signal.throwIfAborted();
          throw new AppError("artifact_source_missing", `${name} cannot be read at ${path}`, {
            cause,
          });
        });
      offered.set(digest, { path, manifest });
      return { name, digest, size_bytes: manifest.sizeBytes, series, is_base: isBase };
    };
    const [files, volumes] = await Promise.all([
      Promise.all(own.map(describe)),
      Promise.all(images.map(describe)),
    ]);
    this.#offered = offered;
    return { files, volumes };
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
    const reads = toRuns(manifest, indexes).map(({ start, length }) =>
      this.#files.read(path, start, length),
    );
    const parts = await Promise.all(reads).catch((cause: unknown) => {
      throw new AppError("artifact_source_missing", `${path} cannot be read`, { cause });
    });
    return Buffer.concat(parts);
  }

  #find(digest: string): OfferedFile {
    const file = this.#offered.get(digest);
    if (file !== undefined) return file;
    throw new AppError("artifact_source_missing", `${digest} is no longer offered`);
  }
}
