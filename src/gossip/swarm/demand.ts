/**
 * Fetches chosen chunks of one artifact into the chunk cache. Somebody waits for them, so they are
 * requested at once from a complete holder, without have-maps; from the next holder as well if that
 * is slow; and again until they arrive.
 */
import {
  AppError,
  REQUEST_CHUNKS_MAX,
  backoffMs,
  chunkCount,
  chunkHash,
  chunkName,
  errorText,
  isAppError,
  isHole,
  slices,
  type BucketChunks,
  type CacheWriter,
  type ChunkCache,
  type ChunkFetcher,
  type PreparedImage,
} from "../../domain/index.ts";
import type { Compressor } from "../channels/compression.ts";
import type { ConnectionPool } from "../channels/connection-pool.ts";
import { DiskFault, type ChunkSink, type DataChannels } from "../channels/data-channels.ts";
import type { Deps } from "../ports/ports.ts";
import { fetchChunks } from "./arrival.ts";
import type { DemandHolders, Holder } from "./demand-holders.ts";
import { BUCKET_SOURCE } from "./holders.ts";
import { createRequester, type Requester } from "./manifest.ts";
import type { Chunk } from "./reuse.ts";

const REQUEST_TIMEOUT_MS = 20_000;
/** Short, because a guest waits. */
const RETRY = { firstMs: 50, maxMs: 1_000 };
/** Requests of one call that are sent together: 32 MiB, and within what a holder queues. */
const MAX_PARALLEL_REQUESTS = 32;
/** A holder that is asked for background work gets this many times longer before the next one. */
const BACKGROUND_PATIENCE = 10;
/** When the disk refuses a chunk, older chunks of this size make room. */
const FREED_BYTES = 16 * 1024 * 1024;

export interface DemandDeps extends Pick<Deps, "transport" | "clock" | "log"> {
  readonly cache: ChunkCache;
  readonly holders: DemandHolders;
  readonly bucket?: BucketChunks;
  readonly compress: Compressor | undefined;
  readonly dataChannels?: Pick<DataChannels, "open">;
  /** Urgent chunks have data channels of their own, so that they queue behind no others. */
  readonly pools?: { readonly urgent: ConnectionPool; readonly background: ConnectionPool };
  readonly onReceived: (nodeId: string, bytes: number) => void;
  readonly onMismatch: (nodeId: string, index: number) => void;
}

/** The chunks of one request. */
interface Batch {
  /** The names of those that have not arrived, by index. */
  readonly missing: Map<number, string>;
  readonly isUrgent: boolean;
}

export class DemandFetcher implements ChunkFetcher {
  readonly #image: PreparedImage;
  readonly #deps: DemandDeps;
  readonly #closed = new AbortController();
  readonly #requester: Requester;
  readonly #writer: CacheWriter;
  /** By chunk name. */
  readonly #pending = new Map<string, { isUrgent: boolean; done: Promise<void> }>();
  /** Nodes that have sent a wrong chunk of this artifact. They are asked last. */
  readonly #distrusted = new Set<string>();
  #sink: ChunkSink | undefined;
  #isOpeningSink = false;
  #problem: string | undefined;

  constructor(image: PreparedImage, deps: DemandDeps) {
    this.#image = image;
    this.#deps = deps;
    this.#requester = createRequester(deps.transport, this.#closed.signal);
    this.#writer = deps.cache.openWriter(image.digest);
    this.#openSink();
  }

  problem = (): string | undefined => this.#problem;

  close(): void {
    this.#closed.abort(new AppError("job_cancelled", "the chunks are no longer needed"));
    this.#sink?.close().catch(() => undefined);
  }

  async fetch(indexes: readonly number[], { isUrgent }: { isUrgent: boolean }): Promise<number> {
    let requested = 0;
    for (const some of slices(indexes, MAX_PARALLEL_REQUESTS * REQUEST_CHUNKS_MAX)) {
      const missing = await this.#findMissing(some);
      this.#closed.signal.throwIfAborted();
      const unrequested = missing.filter(([, name]) => {
        const pending = this.#pending.get(name);
        return pending === undefined || (isUrgent && !pending.isUrgent);
      });
      for (const batch of slices(unrequested, REQUEST_CHUNKS_MAX)) this.#begin(batch, isUrgent);
      requested += unrequested.length;
      await Promise.all(missing.flatMap(([, name]) => this.#pending.get(name)?.done ?? []));
    }
    return requested;
  }

  /** Lists one index for each distinct chunk that is not cached. */
  async #findMissing(indexes: readonly number[]): Promise<[index: number, name: string][]> {
    const { manifest } = this.#image;
    const valid = indexes.filter(
      (index) => index < chunkCount(manifest) && !isHole(manifest, index),
    );
    const byName = new Map(valid.map((index) => [chunkName(manifest, index), index]));
    const checks = [...byName].map(async ([name, index]): Promise<[number, string][]> =>
      (await this.#deps.cache.has(name)) ? [] : [[index, name]],
    );
    return (await Promise.all(checks)).flat();
  }

  #begin(chunks: readonly [number, string][], isUrgent: boolean): void {
    const done = this.#run({ missing: new Map(chunks), isUrgent }).finally(() => {
      for (const [, name] of chunks) {
        if (this.#pending.get(name) === pending) this.#pending.delete(name);
      }
    });
    done.catch(() => undefined);
    const pending = { isUrgent, done };
    for (const [, name] of chunks) this.#pending.set(name, pending);
  }

  async #run(batch: Batch): Promise<void> {
    const { cache, clock, holders } = this.#deps;
    for (let round = 1; ; round++) {
      const found = holders.findSources(this.#image);
      if (found.length === 0) this.#problem = holders.explainAbsence(this.#image);
      else {
        try {
          const release = await cache.reserve(batch.missing.size);
          await this.#askInTurn(batch, found).finally(release);
        } catch (error) {
          this.#problem = `the chunk store cannot be used: ${errorText(error)}`;
        }
      }
      if (batch.missing.size === 0) return;
      await clock.sleep(backoffMs(RETRY, round), { signal: this.#closed.signal });
      // The repair or the pull of an image on this node may have brought the chunks.
      for (const [index, name] of batch.missing)
        if (await cache.has(name).catch(() => false)) batch.missing.delete(index);
      if (batch.missing.size === 0) return void (this.#problem = undefined);
    }
  }

  /** Asks the next holder when the last one has failed or is slow, and takes the first response. */
  async #askInTurn(batch: Batch, found: readonly Holder[]) {
    const rank = ({ nodeId }: Holder) => Number(this.#distrusted.has(nodeId));
    let onComplete: () => void = () => undefined;
    const complete = new Promise<void>((resolve) => (onComplete = resolve));
    const attempts: Promise<void>[] = [];
    const patience = batch.isUrgent ? 1 : BACKGROUND_PATIENCE;
    for (const holder of [...found].sort((a, b) => rank(a) - rank(b))) {
      if (batch.missing.size === 0 || this.#closed.signal.aborted) return;
      const request = this.#deps.holders.track(holder, patience);
      const asked =
        holder.nodeId === BUCKET_SOURCE ? this.#askBucket(holder, batch) : this.#ask(holder, batch);
      const attempt = asked.then((hasDelivered) => {
        request.end(hasDelivered);
        if (batch.missing.size === 0) onComplete();
      });
      attempts.push(attempt);
      await Promise.race([attempt, complete, request.slow]);
    }
    await Promise.race([Promise.all(attempts), complete]);
  }

  /** @returns false when the holder has failed */
  async #ask(holder: Holder, batch: Batch): Promise<boolean> {
    const { compress, pools, onReceived } = this.#deps;
    const { digest, manifest } = this.#image;
    const { isUrgent } = batch;
    const names = new Map(batch.missing);
    const pool = isUrgent ? pools?.urgent : pools?.background;
    this.#openSink();
    try {
      const { head, chunk } = await fetchChunks(
        { requester: this.#requester, manifest, compress, sink: this.#sink, ...(pool && { pool }) },
        {
          neighbour: { peerId: holder.peerId, log: "", cursor: 0 },
          digest,
          indexes: [...names.keys()],
          isUrgent,
          timeoutMs: REQUEST_TIMEOUT_MS,
          signal: this.#closed.signal,
        },
      );
      let wrong: number | undefined;
      const arrived = new Map<number, Chunk>();
      for (const [n, [index, length]] of head.chunks.entries()) {
        onReceived(holder.nodeId, length);
        if (!names.delete(index)) throw new Error("it sent a chunk that was not requested");
        if (!batch.missing.has(index)) continue;
        const bytes = await chunk(n);
        if (bytes === undefined) wrong = index;
        else arrived.set(index, bytes);
      }
      await this.#store(batch, arrived).catch(toDiskFault);
      if (wrong !== undefined) this.#refuseWrong(holder, wrong);
      if (names.size > 0) throw new Error("it does not have all chunks");
      this.#problem = undefined;
      return true;
    } catch (error) {
      await this.#failed(holder, error);
      return error instanceof DiskFault;
    }
  }

  async #store({ missing }: Batch, chunks: ReadonlyMap<number, Chunk>): Promise<void> {
    for (const [index, bytes] of chunks) {
      if (bytes !== "written") this.#writer.write(chunkHash(this.#image.manifest, index), bytes);
    }
    await this.#writer.settle();
    for (const index of chunks.keys()) missing.delete(index);
  }

  /** The bucket verifies its chunks. @returns false when it has failed */
  async #askBucket(holder: Holder, batch: Batch) {
    const { bucket, onReceived } = this.#deps;
    const indexes = [...batch.missing.keys()];
    try {
      const chunks = (await bucket?.read(this.#image.digest, indexes)) ?? [];
      const arrived = new Map<number, Chunk>();
      for (const [n, index] of indexes.entries()) {
        const bytes = chunks[n];
        if (!batch.missing.has(index) || bytes === undefined) continue;
        onReceived(holder.nodeId, bytes.length);
        arrived.set(index, bytes);
      }
      await this.#store(batch, arrived).catch(toDiskFault);
      this.#problem = undefined;
      return true;
    } catch (error) {
      if (error instanceof DiskFault) await this.#failed(holder, error);
      else this.#problem = errorText(error);
      return error instanceof DiskFault;
    }
  }

  #refuseWrong({ nodeId }: Holder, index: number): never {
    if (!this.#distrusted.has(nodeId)) {
      this.#distrusted.add(nodeId);
      this.#deps.onMismatch(nodeId, index);
      const fields = { node_id: nodeId, digest: this.#image.digest, chunk: index };
      this.#deps.log.warn("a peer sent a wrong chunk and is asked last from now on", fields);
    }
    throw new AppError("chunk_mismatch", `chunk ${index} does not match its hash`);
  }

  async #failed({ nodeId }: Holder, error: unknown): Promise<void> {
    if (this.#closed.signal.aborted) return;
    const reason = errorText(error);
    if (error instanceof DiskFault) {
      this.#problem = `the host's disk does not take chunks: ${reason}`;
      if (error.code !== "ENOSPC" && error.code !== "EDQUOT") return;
      await this.#deps.cache.reclaim(FREED_BYTES).catch(() => undefined);
      return;
    }
    const isAway = isAppError(error, "peer_unreachable");
    this.#problem = `node ${nodeId} ${isAway ? "cannot be reached" : `did not deliver: ${reason}`}`;
    this.#deps.log.debug("a peer did not deliver", { node_id: nodeId, reason });
  }

  /** Until the sink is open, chunks pass through this thread. */
  #openSink(): void {
    const { dataChannels } = this.#deps;
    if (dataChannels === undefined || this.#isOpeningSink || this.#sink?.isOpen === true) return;
    this.#isOpeningSink = true;
    void dataChannels
      .open(this.#writer, this.#image.manifest)
      .then(async (sink) => {
        this.#sink = sink;
        if (this.#closed.signal.aborted) await sink.close();
      })
      .catch(() => undefined)
      .finally(() => (this.#isOpeningSink = false));
  }
}

function toDiskFault(error: unknown): never {
  const code = error instanceof Error && "code" in error ? { code: String(error.code) } : {};
  throw new DiskFault({ message: errorText(error), ...code });
}
