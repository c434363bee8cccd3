/**
 * Requests chunks from a peer: over a data channel, which verifies and writes them, or over the
 * transport.
 */
import { AppError, chunkLength, type ChunkManifest } from "../../domain/index.ts";
import type { ConnectionPool } from "../channels/connection-pool.ts";
import type { ChunkSink, DataChannel } from "../channels/data-channels.ts";
import { inflateChunk, type Compressor } from "../channels/compression.ts";
import type { Requester } from "./manifest.ts";
import {
  chunksResponseSchema,
  decodeMessage,
  encodeMessage,
  type ChunksResponse,
  type SwarmRequest,
} from "./messages.ts";
import type { Neighbour } from "./neighbour.ts";
import { matchesHash, type Chunk } from "./reuse.ts";

export interface Arrival {
  readonly head: ChunksResponse;
  /** Returns the n-th of `head.chunks`; undefined when its bytes are wrong. */
  readonly chunk: (n: number) => Promise<Chunk | undefined>;
}

interface ChunkRequest {
  readonly neighbour: Pick<Neighbour, "peerId" | "log" | "cursor">;
  readonly digest: string;
  readonly timeoutMs: number;
  readonly signal: AbortSignal;
  /** Indexes wanted. Absent: the peer chooses up to `limit` chunks that are not excluded. */
  readonly indexes?: readonly number[];
  /** Asks the peer to send the indexes ahead of other transfers. */
  readonly isUrgent?: boolean;
  readonly limit?: number;
  readonly exclude?: Uint8Array;
}

interface Ways {
  readonly requester: Requester;
  readonly manifest: ChunkManifest;
  readonly compress: Compressor | undefined;
  readonly sink: ChunkSink | undefined;
  readonly pool?: ConnectionPool;
}

/**
 * Uses the data channel to the peer if one is open.
 * @throws AppError peer_unreachable, wire_invalid, what the peer threw; DiskFault; the signal's
 * reason
 */
export function fetchChunks(ways: Ways, request: ChunkRequest): Promise<Arrival> {
  const { sink, pool } = ways;
  const channel = sink?.isOpen === true ? pool?.to(request.neighbour.peerId) : undefined;
  return sink === undefined || channel === undefined
    ? overStream(ways, request)
    : overChannel(channel, sink, request);
}

function toSwarmRequest(request: ChunkRequest): SwarmRequest {
  const { neighbour, digest, indexes, limit = 1, isUrgent = false } = request;
  const { log, cursor } = neighbour;
  return indexes === undefined
    ? { v: 1, kind: "fresh", digest, limit }
    : {
        v: 1,
        kind: "chunks",
        digest,
        indexes: [...indexes],
        log,
        cursor,
        ...(isUrgent && { urgent: true }),
      };
}

async function overChannel(
  channel: DataChannel,
  sink: ChunkSink,
  request: ChunkRequest,
): Promise<Arrival> {
  const { exclude, indexes: requested, timeoutMs, signal } = request;
  const message = encodeMessage(toSwarmRequest(request), exclude === undefined ? [] : [exclude]);
  const options = { ...(requested && { requested }), timeoutMs, signal };
  const { head: bytes, outcomes } = await channel.fetch(message, sink, options);
  const { head } = decodeMessage(chunksResponseSchema, bytes);
  if (outcomes.length !== head.chunks.length) {
    throw new AppError(
      "wire_invalid",
      "a peer's response over a data channel does not match its head",
    );
  }
  return { head, chunk: async (n) => (outcomes[n] === "written" ? "written" : undefined) };
}

async function overStream(
  { requester, manifest, compress }: Ways,
  request: ChunkRequest,
): Promise<Arrival> {
  const { neighbour, exclude, timeoutMs } = request;
  const options = { timeoutMs, ...(exclude && { body: exclude }) };
  const response = await requester.request(neighbour, toSwarmRequest(request), options);
  const { head, body: bytes } = decodeMessage(chunksResponseSchema, response);
  const starts: number[] = [];
  let at = 0;
  for (const [, length] of head.chunks) {
    starts.push(at);
    at += length;
  }
  const chunk = async (n: number) => {
    const [index = 0, length = 0, deflated = false] = head.chunks[n] ?? [];
    const start = starts[n] ?? 0;
    const sent = bytes.subarray(start, start + length);
    const size = chunkLength(manifest, index);
    const whole = deflated ? await inflateChunk(compress, sent, size) : sent;
    const isRight = whole?.length === size && matchesHash(manifest, index, whole);
    return isRight ? whole : undefined;
  };
  return { head, chunk };
}
