/** Fetches an artifact's chunk manifest from a peer, in parts, and checks it against the digest. */
import { createHash } from "node:crypto";
import {
  AppError,
  CHUNK_SIZE_BYTES,
  chunkRetryPauseMs,
  decodeChunkManifest,
  errorText,
  isAppError,
  untilAborted,
  type BucketChunks,
  type ChunkManifest,
} from "../../domain/index.ts";
import type { Deps, Transport } from "../ports/ports.ts";
import type { FetchSubject, Holders } from "./holders.ts";
import { copyManifestPart } from "./manifest-parts.ts";
import {
  decodeMessage,
  encodeMessage,
  manifestResponseSchema,
  type SwarmRequest,
} from "./messages.ts";

const TIMEOUT_MS = 10_000;
/** 64 MiB describe an artifact of 128 GiB. */
const MANIFEST_BYTES_MAX = 64 * 1024 * 1024;

export interface Requester {
  request(
    peer: { readonly peerId: string },
    request: SwarmRequest,
    options: { timeoutMs: number; body?: Uint8Array },
  ): Promise<Uint8Array>;
}

export const createRequester = (transport: Transport, signal: AbortSignal): Requester => ({
  request({ peerId }, request, { timeoutMs, body }) {
    const message = encodeMessage(request, body === undefined ? [] : [body]);
    return transport.request(peerId, "swarm", message, { timeoutMs, signal });
  },
});

/**
 * Asks the holders in turn, and then the bucket, until one has sent the manifest. Bans holders that
 * send a wrong one.
 * @throws AppError fetch_failed; the signal's reason
 */
export async function findManifest(
  deps: Pick<Deps, "transport" | "clock" | "log"> & { rng: () => number; bucket?: BucketChunks },
  holders: Holders,
  artifact: FetchSubject,
  signal: AbortSignal,
): Promise<ChunkManifest> {
  const { transport, bucket, clock, log, rng } = deps;
  const requester = createRequester(transport, signal);
  let bucketProblem: string | undefined;
  for (let round = 1; ; round++) {
    holders.assertAny(() => [], bucketProblem);
    for (const { nodeId, peerId } of holders.candidates()) {
      try {
        const manifest = await fetchManifest(requester, { peerId }, artifact);
        holders.saw();
        return manifest;
      } catch (error) {
        signal.throwIfAborted();
        if (isAppError(error, "artifact_corrupt")) holders.ban(nodeId);
        log.debug("no manifest from a peer", { node_id: nodeId, reason: errorText(error) });
      }
    }
    if (bucket?.has(artifact.digest) === true) {
      try {
        const manifest = await untilAborted(bucket.manifest(artifact.digest), signal);
        holders.saw();
        return manifest;
      } catch (error) {
        signal.throwIfAborted();
        bucketProblem = errorText(error);
      }
    }
    await clock.sleep(Math.min(5_000, chunkRetryPauseMs(round, rng)), { signal });
  }
}

/**
 * @throws AppError wire_invalid, artifact_corrupt when the manifest is wrong; what the request
 *   throws
 */
export async function fetchManifest(
  requester: Requester,
  peer: { readonly peerId: string },
  artifact: FetchSubject,
): Promise<ChunkManifest> {
  const { digest, artifact_id: id } = artifact;
  // Each part is hashed and stored as it arrives, because the whole may be 64 MiB.
  const sum = createHash("sha256");
  let bytes: Uint8Array | undefined;
  for (let offset = 0; ;) {
    const request = { v: 1, kind: "manifest", digest, offset, sparse: true } as const;
    const response = await requester.request(peer, request, { timeoutMs: TIMEOUT_MS });
    const { head, body } = decodeMessage(manifestResponseSchema, response);
    const end = offset + (head.sparse?.length ?? body.length);
    const isWrong =
      head.total > MANIFEST_BYTES_MAX ||
      end > head.total ||
      head.total !== (bytes?.length ?? head.total) ||
      (end === offset && offset < head.total);
    if (isWrong) throw new AppError("wire_invalid", `the manifest of ${id} has a wrong length`);
    bytes ??= new Uint8Array(head.total);
    const part = bytes.subarray(offset, end);
    if (!copyManifestPart(head, body, part)) {
      throw new AppError("wire_invalid", `the manifest of ${id} has wrong pages`);
    }
    sum.update(part);
    offset = end;
    if (offset === head.total) break;
  }
  if (`sha256:${sum.digest("hex")}` !== digest) {
    throw new AppError("artifact_corrupt", `a peer's manifest does not match artifact ${id}`);
  }
  const manifest = decodeChunkManifest(bytes);
  const { sizeBytes, chunkSizeBytes } = manifest;
  if (sizeBytes !== artifact.ext4_size_bytes || chunkSizeBytes !== CHUNK_SIZE_BYTES) {
    throw new AppError("artifact_corrupt", `the manifest of artifact ${id} has the wrong size`);
  }
  return manifest;
}
