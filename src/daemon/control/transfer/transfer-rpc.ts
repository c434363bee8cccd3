/** What all transfers share: requests for chunks, and polls for long work. */
import { z } from "zod";
import { AppError, digestSchema, type Clock } from "../../../domain/index.ts";
import { Deflater, inflateChunk } from "../../../gossip/index.ts";
import type { Compressors, TransferDeps } from "./deps.ts";

/** Most bytes of chunks or of a manifest in one response. */
export const RESPONSE_BYTES = 1024 * 1024;
export const MIN_CHUNK_BYTES = 4_096;
/** A poll gets its response within this time, also if the work goes on. */
export const POLL_MS = 2_000;
export const POLL_TIMEOUT_MS = POLL_MS + 8_000;

/** The first byte of a response says how the rest is compressed. */
const CODINGS = { none: 0, zlib: 1, zstd: 2 } as const;

const count = z.number().int().nonnegative();

/** Has the files of a checkpoint. */
export interface ChunkSource {
  /** Returns a part of the encoded manifest. Only the last part is shorter than the maximum. */
  manifest(digest: string, offset: number): Promise<Uint8Array>;
  chunks(digest: string, indexes: readonly number[]): Promise<Uint8Array>;
}

export interface Transfer {
  readonly source: ChunkSource;
  readonly signal: AbortSignal;
  readonly onProgress: () => void;
}

/** @param ref the fields by which a request names its checkpoint */
export function defineChunkMethods<Ref extends z.ZodRawShape>(ref: Ref) {
  const file = { ...ref, digest: digestSchema, accepts_zstd: z.boolean().optional() };
  const indexes = z.array(count).max(RESPONSE_BYTES / MIN_CHUNK_BYTES);
  return {
    manifest: {
      request: z.object({ ...file, offset: count }),
      response: "bytes",
      timeoutMs: 10_000,
    },
    chunks: { request: z.object({ ...file, indexes }), response: "bytes", timeoutMs: 20_000 },
  } as const;
}

interface FileRequest {
  readonly digest: string;
  readonly accepts_zstd?: boolean | undefined;
}

/** Creates the handlers. */
export function serveChunks<Ref>(
  { compress, paceUpload }: Pick<TransferDeps, "compress" | "paceUpload">,
  find: (ref: Ref) => ChunkSource | Promise<ChunkSource>,
  onSent?: (ref: Ref, bytes: number) => void,
) {
  const respond = async (
    ref: Ref & FileRequest,
    peer: string | undefined,
    read: (source: ChunkSource) => Promise<Uint8Array>,
  ) => {
    const coding = ref.accepts_zstd === true ? "zstd" : "zlib";
    const plain = await read(await find(ref));
    const { bytes, deflated } = await new Deflater(compress?.[coding]).deflate(plain);
    if (peer !== undefined) await paceUpload(peer, bytes.length);
    onSent?.(ref, 1 + bytes.length);
    return Buffer.concat([Uint8Array.of(CODINGS[deflated ? coding : "none"]), bytes]);
  };
  return {
    manifest: (request: Ref & FileRequest & { offset: number }, peer?: string) =>
      respond(request, peer, (source) => source.manifest(request.digest, request.offset)),
    chunks: (request: Ref & FileRequest & { indexes: number[] }, peer?: string) =>
      respond(request, peer, (source) => source.chunks(request.digest, request.indexes)),
  };
}

type ChunkRequest = FileRequest & ({ offset: number } | { indexes: readonly number[] });

/** Reads from another node's `serveChunks`. */
export function toRemoteSource(
  compress: Compressors | undefined,
  call: (method: keyof ChunkSource, request: ChunkRequest) => Promise<Uint8Array>,
): ChunkSource {
  const unpack = async (packed: Uint8Array): Promise<Uint8Array> => {
    const body = packed.subarray(1);
    if (packed[0] === CODINGS.none) return body;
    const compressor = compress?.[packed[0] === CODINGS.zstd ? "zstd" : "zlib"];
    const plain = await inflateChunk(compressor, body, RESPONSE_BYTES);
    if (plain === undefined) throw new AppError("wire_invalid", "chunks cannot be decompressed");
    return plain;
  };
  return {
    manifest: (digest, offset) =>
      call("manifest", { digest, offset, accepts_zstd: true }).then(unpack),
    chunks: (digest, indexes) =>
      call("chunks", { digest, indexes, accepts_zstd: true }).then(unpack),
  };
}

/** The response to a poll. `progress` rises while the work advances. */
export const pollSchema = z.object({ is_done: z.boolean(), progress: count });
export type Progress = z.infer<typeof pollSchema>;

/** Repeats the request until the work is done. @throws if it makes no progress for `stalledMs` */
export async function pollUntilDone<T extends Progress>(
  clock: Clock,
  request: () => Promise<T>,
  stalledMs = 120_000,
  toError = (text: string): AppError => new AppError("peer_unreachable", text),
): Promise<T> {
  for (let seen = { progress: -1, at: 0 }; ;) {
    const response = await request();
    if (response.is_done) return response;
    const at = clock.monotonic();
    if (response.progress !== seen.progress) seen = { progress: response.progress, at };
    if (at - seen.at >= stalledMs) throw toError(`no progress for ${stalledMs / 1_000} s`);
  }
}
