/** What all transfers share: requests for chunks, and polls for long work. */
import { z } from "zod";
import { AppError, digestSchema, type Clock } from "../../../domain/index.ts";
import { Deflater, inflateChunk, type Compressor } from "../../../gossip/index.ts";
import type { TransferDeps } from "./deps.ts";

/** Most bytes of chunks or of a manifest in one response. */
export const RESPONSE_BYTES = 1024 * 1024;
export const MIN_CHUNK_BYTES = 4_096;
/** A poll gets its response within this time, also if the work goes on. */
export const POLL_MS = 2_000;
export const POLL_TIMEOUT_MS = POLL_MS + 8_000;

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
  const file = { ...ref, digest: digestSchema };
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

/** Creates the handlers. The first byte of a response says whether the rest is compressed. */
export function serveChunks<Ref>(
  { compress, paceUpload }: Pick<TransferDeps, "compress" | "paceUpload">,
  find: (ref: Ref) => ChunkSource | Promise<ChunkSource>,
  onSent?: (ref: Ref, bytes: number) => void,
) {
  const respond = async (
    ref: Ref,
    peer: string | undefined,
    read: (source: ChunkSource) => Promise<Uint8Array>,
  ) => {
    const { bytes, deflated } = await new Deflater(compress).deflate(await read(await find(ref)));
    if (peer !== undefined) await paceUpload(peer, bytes.length);
    onSent?.(ref, 1 + bytes.length);
    return Buffer.concat([Uint8Array.of(Number(deflated)), bytes]);
  };
  return {
    manifest: (request: Ref & { digest: string; offset: number }, peer?: string) =>
      respond(request, peer, (source) => source.manifest(request.digest, request.offset)),
    chunks: (request: Ref & { digest: string; indexes: number[] }, peer?: string) =>
      respond(request, peer, (source) => source.chunks(request.digest, request.indexes)),
  };
}

type ChunkRequest = { digest: string } & ({ offset: number } | { indexes: readonly number[] });

/** Reads from another node's `serveChunks`. */
export function toRemoteSource(
  compress: Compressor | undefined,
  call: (method: keyof ChunkSource, request: ChunkRequest) => Promise<Uint8Array>,
): ChunkSource {
  const unpack = async (packed: Uint8Array): Promise<Uint8Array> => {
    const body = packed.subarray(1);
    const plain = packed[0] === 0 ? body : await inflateChunk(compress, body, RESPONSE_BYTES);
    if (plain === undefined) throw new AppError("wire_invalid", "chunks cannot be decompressed");
    return plain;
  };
  return {
    manifest: (digest, offset) => call("manifest", { digest, offset }).then(unpack),
    chunks: (digest, indexes) => call("chunks", { digest, indexes }).then(unpack),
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
