/**
 * Messages between the nodes of a swarm: four bytes length, a JSON head, then binary. The head
 * refers to chunks by index; the binary part has bitfields and the bytes of chunks.
 */
import assert from "node:assert";
import { z } from "zod";
import {
  AppError,
  MAX_CHUNK_INDEX,
  REQUEST_CHUNKS_MAX,
  projectNameSchema,
  startListSchema,
} from "../../domain/index.ts";

const HEAD_BYTES_MAX = 256 * 1024;
/** Maximum number of indexes in `haves` of one response; the next response has the rest. */
export const HAVES_MAX = 4_096;
/** Maximum number of bytes of a manifest in one response. */
export const MANIFEST_PART_BYTES = 512 * 1024;
/** Maximum number of bytes that a response describes, with the zeros that it leaves out. */
export const MANIFEST_SPAN_BYTES = 4 * 1024 * 1024;
export const FETCHERS_MAX = 32;

const version = z.literal(1);
const digest = z.string().regex(/^sha256:[0-9a-f]{64}$/);
const index = z.number().int().nonnegative().max(MAX_CHUNK_INDEX);
const cursor = z.number().int().nonnegative();
const log = z.string().max(32);
/** How much the requester knows of the log of chunks that the peer has received since it began. */
const position = { log: log.optional(), cursor: cursor.optional() };

export const swarmRequestSchema = z.discriminatedUnion("kind", [
  z.object({
    v: version,
    kind: z.literal("manifest"),
    digest,
    offset: cursor,
    /** The response may leave out pages of zeros. */
    sparse: z.boolean().optional(),
  }),
  z.object({ v: version, kind: z.literal("have"), digest, ...position }),
  z.object({
    v: version,
    kind: z.literal("chunks"),
    digest,
    indexes: z.array(index).min(1).max(REQUEST_CHUNKS_MAX),
    /** A guest waits for these chunks. */
    urgent: z.boolean().optional(),
    ...position,
  }),
  /** Requests any chunks that the peer has given to nobody yet; the bitfield excludes some. */
  z.object({
    v: version,
    kind: z.literal("fresh"),
    digest,
    limit: z.number().int().positive().max(REQUEST_CHUNKS_MAX),
  }),
  /** Reports that this chunk came from the peer and does not match its hash. */
  z.object({ v: version, kind: z.literal("mismatch"), digest, index }),
  /** Requests a start list, and may offer chunks for it. */
  z.object({
    v: version,
    kind: z.literal("start_list"),
    digest,
    /** Blank for the guests without a project. */
    project: projectNameSchema.or(z.literal("")),
    indexes: startListSchema.optional(),
  }),
]);
export type SwarmRequest = z.infer<typeof swarmRequestSchema>;

export const manifestResponseSchema = z.object({
  v: version,
  total: cursor,
  /** The part has `length` bytes. The binary part has these pages of it; the others are zeros. */
  sparse: z.object({ length: cursor.max(MANIFEST_SPAN_BYTES), pages: z.array(index) }).optional(),
});

export const startListResponseSchema = z.object({
  v: version,
  indexes: startListSchema.optional(),
});

const haves = {
  complete: z.boolean(),
  log,
  cursor,
  /** Chunks received since the requester's position, if that position is in this log. */
  haves: z.array(index).max(HAVES_MAX).optional(),
};

/** Without `haves`, the binary part is the whole bitfield. */
export const haveResponseSchema = z.object({
  v: version,
  ...haves,
  /** Node ids that have requested this artifact recently. */
  fetchers: z.array(z.string().max(256)).max(FETCHERS_MAX),
});
export type HaveResponse = z.infer<typeof haveResponseSchema>;

export const chunksResponseSchema = z.object({
  v: version,
  ...haves,
  /** In the order of their bytes: index, bytes in this message, whether deflated. */
  chunks: z.array(z.tuple([index, z.number().int().nonnegative(), z.boolean()])),
  /** Requested chunks that the peer does not have. */
  missing: z.array(index),
  /** True when no fresh chunk is left for the requester. */
  exhausted: z.boolean(),
});
export type ChunksResponse = z.infer<typeof chunksResponseSchema>;

export type HavesPart = Pick<HaveResponse, "complete" | "log" | "cursor" | "haves">;

export function encodeMessage(head: unknown, body: readonly Uint8Array[] = []): Uint8Array {
  const text = new TextEncoder().encode(JSON.stringify(head));
  const length = body.reduce((sum, part) => sum + part.length, 4 + text.length);
  // Not zeroed: unless every byte is written below, old memory would go to a peer.
  const bytes = Buffer.allocUnsafeSlow(length);
  new DataView(bytes.buffer).setUint32(0, text.length, true);
  bytes.set(text, 4);
  let at = 4 + text.length;
  for (const part of body) {
    bytes.set(part, at);
    at += part.length;
  }
  assert.equal(at, length, "a swarm message fills its buffer");
  return bytes;
}

/** @throws AppError wire_invalid */
export function decodeMessage<T>(
  schema: z.ZodType<T>,
  bytes: Uint8Array,
): { head: T; body: Uint8Array } {
  try {
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
    const length = view.getUint32(0, true);
    if (length > HEAD_BYTES_MAX || 4 + length > bytes.length) {
      throw new RangeError("the head is longer than the message");
    }
    const text = new TextDecoder("utf-8", { fatal: true }).decode(bytes.subarray(4, 4 + length));
    const head = schema.parse(JSON.parse(text));
    return { head, body: bytes.subarray(4 + length) };
  } catch (cause) {
    throw new AppError("wire_invalid", "a swarm message is not valid", { cause });
  }
}
