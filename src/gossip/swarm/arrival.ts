/**
 * Requests chunks from a peer: over a data channel, which verifies and writes them, or over the
 * transport.
 */
import { AppError, chunkLength, type ChunkManifest } from "../../domain/index.ts";
import type { LaneBook } from "../channels/connection-pool.ts";
import type { ChunkSink, Lane } from "../channels/data-channels.ts";
import { inflateChunk, type Compressor } from "../channels/compression.ts";
import type { Asker } from "./manifest.ts";
import {
  chunksAnswerSchema,
  decodeMessage,
  encodeMessage,
  type ChunksAnswer,
  type SwarmRequest,
} from "./messages.ts";
import type { Neighbour } from "./neighbour.ts";
import { matchesHash, type Chunk } from "./reuse.ts";

export interface Arrival {
  readonly head: ChunksAnswer;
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
  readonly limit?: number;
  readonly exclude?: Uint8Array;
}

interface Ways {
  readonly asker: Asker;
  readonly manifest: ChunkManifest;
  readonly compress: Compressor | undefined;
  readonly sink: ChunkSink | undefined;
  readonly book?: LaneBook;
}

/**
 * Uses the data channel to the peer if one is open.
 * @throws AppError peer_unreachable, wire_invalid, what the peer threw; DiskFault; the signal's
 * reason
 */
export function askChunks(ways: Ways, asking: ChunkRequest): Promise<Arrival> {
  const { sink, book } = ways;
  const lane = sink?.isOpen === true ? book?.to(asking.neighbour.peerId) : undefined;
  return sink === undefined || lane === undefined
    ? overStream(ways, asking)
    : overLane(lane, sink, asking);
}

function requestOf({ neighbour, digest, indexes, limit = 1 }: ChunkRequest): SwarmRequest {
  const { log, cursor } = neighbour;
  return indexes === undefined
    ? { v: 1, kind: "fresh", digest, limit }
    : { v: 1, kind: "chunks", digest, indexes: [...indexes], log, cursor };
}

async function overLane(lane: Lane, sink: ChunkSink, asking: ChunkRequest): Promise<Arrival> {
  const { exclude, indexes: asked, timeoutMs, signal } = asking;
  const message = encodeMessage(requestOf(asking), exclude === undefined ? [] : [exclude]);
  const options = { ...(asked && { asked }), timeoutMs, signal };
  const { head: bytes, outcomes } = await lane.fetch(message, sink, options);
  const { head } = decodeMessage(chunksAnswerSchema, bytes);
  if (outcomes.length !== head.chunks.length) {
    throw new AppError(
      "wire_invalid",
      "a peer's response over a data channel does not match its head",
    );
  }
  return { head, chunk: async (n) => (outcomes[n] === "written" ? "written" : undefined) };
}

async function overStream(
  { asker, manifest, compress }: Ways,
  asking: ChunkRequest,
): Promise<Arrival> {
  const { neighbour, exclude, timeoutMs } = asking;
  const options = { timeoutMs, ...(exclude && { body: exclude }) };
  const answer = await asker.ask(neighbour, requestOf(asking), options);
  const { head, body: bytes } = decodeMessage(chunksAnswerSchema, answer);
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
