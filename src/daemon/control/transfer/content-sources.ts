/** Serves the content store to other members, and finds the places that have a file. */
import { z } from "zod";
import { AppError, CHUNK_SIZE_BYTES, digestSchema, isAppError } from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { defineProtocol } from "../rpc/protocol.ts";
import { createRpcClient, serveRpc, type RpcClient } from "../rpc/rpc.ts";
import type { TransferDeps } from "./deps.ts";
import { Offer } from "./offer.ts";
import {
  defineChunkMethods,
  serveChunks,
  toRemoteSource,
  type ChunkSource,
} from "./transfer-rpc.ts";

/** For how long the manifest of a served file is kept. */
const REMEMBERED_MS = 60_000;

const layersProtocol = defineProtocol({
  id: "layers",
  subject: "a request for stored content",
  methods: {
    /** This request may take long, because the node may have to hash the file. */
    open: {
      request: z.object({ digest: digestSchema }),
      response: z.object({ size_bytes: z.int().nonnegative() }),
      timeoutMs: 60_000,
    },
    ...defineChunkMethods({}),
  },
});

export interface ContentSource extends ChunkSource {
  /** Names the node or the bucket in messages. */
  readonly id: string;
  /** @throws AppError artifact_source_missing, peer_unreachable */
  findSize(digest: string): Promise<number>;
}

interface ContentSourceDeps extends TransferDeps, NodeDeps<"transport" | "members" | "nodes"> {
  /** Absent without a bucket. */
  readonly openBucketSource?: (() => ContentSource) | undefined;
}

export class ContentSources {
  readonly #deps: ContentSourceDeps;
  readonly #client: RpcClient<typeof layersProtocol.methods>;
  /** By digest. */
  readonly #opened = new Map<string, Promise<{ offer: Offer; size_bytes: number }>>();

  constructor(deps: ContentSourceDeps) {
    this.#deps = deps;
    const handlers = {
      open: async ({ digest }: { digest: string }) => ({
        size_bytes: (await this.#open(digest)).size_bytes,
      }),
      ...serveChunks<{ digest: string }>(
        deps,
        async ({ digest }) => (await this.#open(digest)).offer,
      ),
    };
    serveRpc(deps.transport, layersProtocol, handlers);
    this.#client = createRpcClient(deps, layersProtocol, handlers);
  }

  /**
   * Runs work with the first source for which it succeeds: the nodes that are up, then the bucket.
   * @throws the last failure, or AppError peer_unreachable if no source has the files
   */
  async withAny<T>(
    nodeIds: readonly string[],
    signal: AbortSignal,
    work: (source: ContentSource) => Promise<T>,
  ): Promise<T> {
    const { nodes, compress, openBucketSource } = this.#deps;
    const healthy = nodeIds.flatMap((id) => nodes.get(id) ?? []).filter((node) => node.healthy);
    const sources = healthy.map(({ node_id: id }): ContentSource => ({
      id,
      findSize: async (digest) =>
        (await this.#client.call(id, "open", { digest }, { signal })).size_bytes,
      ...toRemoteSource(compress, (method, request) =>
        this.#client.call(id, method, request, { signal }),
      ),
    }));
    let failure: unknown = new AppError("peer_unreachable", "no other node that is up has a copy");
    for (const source of [sources, openBucketSource?.() ?? []].flat()) {
      try {
        return await work(source);
      } catch (error) {
        signal.throwIfAborted();
        if (isAppError(error, "disk_space_low")) throw error;
        if (!isAppError(error, "artifact_source_missing")) failure = error;
      }
    }
    throw failure;
  }

  #open(digest: string) {
    const { content, nodes, clock } = this.#deps;
    const stored = content.find(digest);
    if (stored === undefined)
      throw new AppError("artifact_source_missing", `${nodes.self} does not have ${digest}`);
    const known = this.#opened.get(digest);
    if (known !== undefined) return known;
    const offer = new Offer(this.#deps);
    const file = { ...stored, name: digest, chunkBytes: stored.chunkBytes ?? CHUNK_SIZE_BYTES };
    // The hashing continues when the request times out, so that the next request finds the result.
    const opening = offer
      .add([file], new AbortController().signal)
      .then(([found]) => ({ offer, size_bytes: found?.size_bytes ?? 0 }));
    const forget = () => void this.#opened.delete(digest);
    this.#opened.set(digest, opening);
    opening.then(() => clock.after(REMEMBERED_MS, forget), forget);
    return opening;
  }
}
