/**
 * Finds the states of layers on this node and on other members, and fetches them. A member offers a
 * chain of states as one manifest, whose chunks travel like those of an image.
 */
import { z } from "zod";
import {
  AppError,
  CHUNK_HASH_BYTES,
  CHUNK_SIZE_BYTES,
  KeyedLock,
  LAYER_KEY,
  chunkCount,
  errorText,
  type ChunkManifest,
  type LayerState,
  type LayerStateStore,
  type PackSession,
  type PackedArtifacts,
} from "../../../../domain/index.ts";
import type { Swarm } from "../../../../gossip/index.ts";
import type { NodeDeps } from "../../deps/node-deps.ts";
import { defineProtocol, type RpcHandlers } from "../../rpc/protocol.ts";
import { createRpcClient, serveRpc, type RpcClient } from "../../rpc/rpc.ts";
import type { RunningConversions } from "./running-conversions.ts";

/** Keys in one request. The states of further layers are fetched in another round. */
const MAX_KEYS = 256;
/** A fetch without progress is given up early, because the registry has the layers too. */
const STALLED_MS = 15_000;

const keysSchema = z.array(z.string().regex(LAYER_KEY)).min(1).max(MAX_KEYS);

const layerProtocol = defineProtocol({
  id: "layer-states",
  subject: "a request for the states of layers",
  methods: {
    /** How many of the first keys have a state, and whether to wait for the first. */
    find: {
      request: z.object({ keys: keysSchema, artifact_id: z.string() }),
      response: z.object({ count: z.number().int().nonnegative(), is_coming: z.boolean() }),
      timeoutMs: 5_000,
    },
    /** Offers the usable states of the first keys. `chunks` has the length of each. */
    offer: {
      request: z.object({ keys: keysSchema }),
      response: z.object({ digest: z.string(), chunks: z.array(z.number().int().positive()) }),
      timeoutMs: 30_000,
    },
  },
});

export interface LayerExchangeDeps extends NodeDeps<
  "clock" | "log" | "transport" | "members" | "isUp"
> {
  readonly packed: Pick<PackedArtifacts, "begin">;
  readonly states: LayerStateStore;
  readonly running: Pick<RunningConversions, "isComing" | "noteQuestion">;
  readonly offers: Pick<Swarm, "offerChunks" | "fetchOffered">;
}

export interface FoundStates {
  readonly nodeId: string;
  readonly count: number;
  readonly isComing: boolean;
}

interface FetchOptions {
  readonly signal: AbortSignal;
  readonly onProgress?: () => void;
}

const toManifest = (hashes: Uint8Array): ChunkManifest => ({
  sizeBytes: (hashes.length / CHUNK_HASH_BYTES) * CHUNK_SIZE_BYTES,
  chunkSizeBytes: CHUNK_SIZE_BYTES,
  hashes,
});

export class LayerExchange {
  readonly #deps: LayerExchangeDeps;
  readonly #client: RpcClient<typeof layerProtocol.methods>;
  readonly #fetches = new KeyedLock();

  constructor(deps: LayerExchangeDeps) {
    this.#deps = deps;
    const { states, running, packed, offers } = deps;
    const handlers: RpcHandlers<typeof layerProtocol.methods> = {
      async find({ keys, artifact_id }) {
        const [first = ""] = keys;
        if (artifact_id !== "") running.noteQuestion(first, artifact_id);
        // In this order, so that a state that is saved meanwhile is not missed.
        const is_coming = running.isComing(first, artifact_id);
        let count = 0;
        while (count < keys.length && (await states.read(keys[count] ?? "")) !== undefined) count++;
        return { count, is_coming };
      },
      offer: async ({ keys }) => {
        const session = packed.begin({ isQuiet: true });
        const found = await this.readOwn(keys, session).finally(() => session.close());
        if (found.length === 0) {
          throw new AppError("artifact_source_missing", "the state of the layer is gone");
        }
        const manifest = toManifest(Buffer.concat(found.map(({ hashes }) => hashes)));
        return { digest: offers.offerChunks(manifest), chunks: found.map(chunkCount) };
      },
    };
    serveRpc(deps.transport, layerProtocol, handlers);
    this.#client = createRpcClient(deps, layerProtocol, handlers);
  }

  /** Returns this node's states of the first keys, whose chunks the session then protects. */
  async readOwn(keys: readonly string[], session: PackSession): Promise<LayerState[]> {
    const { states, log } = this.#deps;
    const found: LayerState[] = [];
    for (const key of keys) {
      const state = await states.read(key);
      if (state === undefined) break;
      const { length: chunks } = await session.keep(state);
      if (chunks > 0) {
        log.info("the saved state of a layer lacks chunks, and is dropped", { key, chunks });
        await states.remove(key);
        break;
      }
      found.push(state);
    }
    return found;
  }

  /**
   * Asks the members that are up, this one included.
   * @param artifactId of the asking conversion; blank if the caller waits for nothing
   * @returns first the nodes with the most states
   */
  async find(keys: readonly string[], artifactId: string, signal: AbortSignal) {
    const { members, isUp } = this.#deps;
    const request = { keys: keys.slice(0, MAX_KEYS), artifact_id: artifactId };
    const asking = [members.self, ...members.others().filter((id) => isUp(id))].map(
      (nodeId): Promise<FoundStates[]> =>
        this.#client.call(nodeId, "find", request, { signal }).then(
          ({ count, is_coming }) => [{ nodeId, count, isComing: is_coming }],
          () => [],
        ),
    );
    const found = (await Promise.all(asking)).flat();
    signal.throwIfAborted();
    return found.sort((a, b) => b.count - a.count);
  }

  /**
   * Saves that node's states of the first keys here. Call it during a use of the keys. A failure is
   * only logged. @throws the signal's reason
   */
  async fetch(nodeId: string, keys: readonly string[], options: FetchOptions): Promise<void> {
    const { states, log } = this.#deps;
    const [first = ""] = keys;
    const work = async () => {
      if ((await states.read(first)) === undefined) await this.#fetch(nodeId, keys, options);
    };
    await this.#fetches.run(first, work, options).catch((error: unknown) => {
      options.signal.throwIfAborted();
      const fields = { node_id: nodeId, key: first, reason: errorText(error) };
      log.info("the states of layers could not be fetched from a member", fields);
    });
  }

  async #fetch(nodeId: string, keys: readonly string[], options: FetchOptions): Promise<void> {
    const { clock, states, offers } = this.#deps;
    const request = { keys: keys.slice(0, MAX_KEYS) };
    const { digest, chunks } = await this.#client.call(nodeId, "offer", request, options);
    const stalled = new AbortController();
    const giveUp = () => stalled.abort(new AppError("fetch_failed", "no chunks have arrived"));
    let timer = clock.after(STALLED_MS, giveUp);
    const sizeBytes = chunks.reduce((sum, count) => sum + count, 0) * CHUNK_SIZE_BYTES;
    try {
      await offers.fetchOffered(
        { nodeId, digest, sizeBytes },
        {
          signal: AbortSignal.any([options.signal, stalled.signal]),
          onProgress() {
            timer.cancel();
            timer = clock.after(STALLED_MS, giveUp);
            options.onProgress?.();
          },
          async onComplete({ hashes }) {
            let at = 0;
            for (const [layer, key] of keys.slice(0, chunks.length).entries()) {
              const own = hashes.subarray(at, (at += (chunks[layer] ?? 0) * CHUNK_HASH_BYTES));
              await states.save(key, toManifest(own));
            }
          },
        },
      );
    } finally {
      timer.cancel();
    }
  }
}
