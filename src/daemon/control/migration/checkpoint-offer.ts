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
import type { Compressor } from "../../../gossip/index.ts";
import { pack } from "./chunk-packing.ts";
import { toRuns } from "./chunk-runs.ts";
import { RESPONSE_BYTES } from "./move-rpc.ts";

export interface OfferDeps {
  readonly files: CheckpointFiles;
  readonly compress: Compressor | undefined;
}

interface OfferedFile {
  readonly path: string;
  readonly manifest: ChunkManifest;
  encoded?: Uint8Array;
}

export class CheckpointOffer {
  /** Bytes of all responses so far. */
  sentBytes = 0;
  readonly #deps: OfferDeps;
  /** The files of the latest checkpoint, by digest. */
  #files = new Map<string, OfferedFile>();

  constructor(deps: OfferDeps) {
    this.#deps = deps;
  }

  /** Hashes the files, and serves them instead of the earlier ones. */
  async replace(
    own: readonly SandboxFile[],
    images: readonly SandboxFile[],
    signal: AbortSignal,
  ): Promise<Pick<Checkpoint, "files" | "volumes">> {
    const offered = new Map<string, OfferedFile>();
    const describe = async (file: SandboxFile) => {
      const { name, path, chunkBytes = CHUNK_SIZE_BYTES, series, isBase = false } = file;
      const options = { chunkBytes, isConstant: isBase || series !== undefined, signal };
      const { digest, manifest } = await this.#deps.files.manifest(path, options);
      offered.set(digest, { path, manifest });
      return { name, digest, size_bytes: manifest.sizeBytes, series, is_base: isBase };
    };
    const [files, volumes] = await Promise.all([
      Promise.all(own.map(describe)),
      Promise.all(images.map(describe)),
    ]);
    this.#files = offered;
    return { files, volumes };
  }

  /** Returns a part of the encoded manifest. Only the last part is shorter than the maximum. */
  manifest(digest: string, offset: number): Promise<Uint8Array> {
    const file = this.#find(digest);
    file.encoded ??= encodeChunkManifest(file.manifest);
    return this.#send(file.encoded.subarray(offset, offset + RESPONSE_BYTES));
  }

  /** @throws AppError wire_invalid, artifact_source_missing */
  async chunks(digest: string, indexes: readonly number[]): Promise<Uint8Array> {
    const { path, manifest } = this.#find(digest);
    const isTooMany = indexes.length * manifest.chunkSizeBytes > RESPONSE_BYTES;
    if (isTooMany || indexes.some((index) => index >= chunkCount(manifest))) {
      throw new AppError("wire_invalid", `the request for chunks of ${digest} is not valid`);
    }
    const reads = toRuns(manifest, indexes).map(({ start, length }) =>
      this.#deps.files.read(path, start, length),
    );
    const parts = await Promise.all(reads).catch((cause: unknown) => {
      throw new AppError("artifact_source_missing", `${path} cannot be read`, { cause });
    });
    return this.#send(Buffer.concat(parts));
  }

  #find(digest: string): OfferedFile {
    const file = this.#files.get(digest);
    if (file !== undefined) return file;
    throw new AppError("artifact_source_missing", `${digest} is no longer offered`);
  }

  async #send(bytes: Uint8Array): Promise<Uint8Array> {
    const packed = await pack(this.#deps.compress, bytes);
    this.sentBytes += packed.length;
    return packed;
  }
}
