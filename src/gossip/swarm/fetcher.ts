/**
 * Fetches one artifact: copies the chunks that this node already has, and requests the rest from
 * several neighbours at once, rarest first, each kept busy with about half a second of data. The
 * first requests to a neighbour that was complete from the start are for *fresh* chunks, which it
 * chooses itself among those it has given to nobody. All other requests name chunks that are chosen
 * here.
 */
import {
  AppError,
  Bitfield,
  chunkLength,
  errorText,
  findHoles,
  isAppError,
  LackingChunks,
  pickRarest,
  type BucketChunks,
  type ChunkCache,
  type ChunkManifest,
  type PartialArtifact,
} from "../../domain/index.ts";
import type { ConnectionPool } from "../channels/connection-pool.ts";
import { DiskFault, type ChunkSink, type DataChannels } from "../channels/data-channels.ts";
import type { Liveness, Deps } from "../ports/ports.ts";
import { fetchChunks, type Arrival } from "./arrival.ts";
import { BucketReads } from "./bucket-reads.ts";
import type { Compressor } from "../channels/compression.ts";
import { BUCKET_SOURCE, Holders, type FetchSubject } from "./holders.ts";
import { createRequester, findManifest, type Requester } from "./manifest.ts";
import { decodeMessage, haveResponseSchema } from "./messages.ts";
import { excludeSharesOfOthers, type Neighbour } from "./neighbour.ts";
import { Neighbours } from "./neighbours.ts";
import { hashKey, lackingByHash, reuseChunks, type Chunk } from "./reuse.ts";
import type { SpaceReservation, SwarmStore } from "./store.ts";

/** A fetch looks for new neighbours, and for work that was lost, this often. */
const TICK_MS = 250;
const POLL_MS = { busy: 250, idle: 1_000 } as const;
const CHECKPOINT_MS = 1_000;
const REQUEST_TIMEOUT_MS = 20_000;
const HAVE_TIMEOUT_MS = 4_000;
/** A chunk requested this long ago may be requested from one other neighbour. */
const RESCUE_MS = 2_000;

export interface FetchDeps extends Deps {
  readonly store: SwarmStore;
  readonly openPartial: (manifest: ChunkManifest) => Promise<PartialArtifact<unknown>>;
  /** Nodes that have the chunks although no fact says so. */
  readonly sources?: readonly string[];
  readonly cache: ChunkCache | undefined;
  readonly bucket?: BucketChunks;
  readonly liveness: Pick<Liveness, "isUp" | "isLinkBroken">;
  readonly compress: Compressor | undefined;
  /** Absent: chunks travel over the transport. */
  readonly dataChannels?: Pick<DataChannels, "open">;
  readonly pool?: ConnectionPool;
  readonly rng: () => number;
  readonly onReceived: (digest: string, nodeId: string, bytes: number) => void;
  readonly onReused: (digest: string, chunks: number) => void;
  readonly onMismatch: (digest: string, nodeId: string, index: number) => void;
  /** Called at the start, and whenever more chunks are here. */
  readonly onProgress: (task: FetchTask) => void;
}

interface InFlight {
  readonly since: number;
  readonly from: Neighbour[];
}

export class FetchTask {
  readonly artifact: FetchSubject;
  readonly #deps: FetchDeps;
  readonly #holders: Holders;
  readonly #requester: Requester;
  readonly #inFlight = new Map<number, InFlight>();
  readonly #abort = new AbortController();
  #lacking = new Map<string, number[]>();
  #missing = new LackingChunks(new Bitfield(0));
  #neighbours: Neighbours;
  #settle: { resolve: () => void; reject: (error: unknown) => void } | undefined;
  #checkpointAt = 0;
  #chunksLeft = 0;
  /** Chunks that have been subtracted from `#chunksLeft`. */
  #counted = new Bitfield(0);
  #reservation: SpaceReservation | undefined;
  #sink: ChunkSink | undefined;
  #bucket: BucketReads | undefined;
  manifest: ChunkManifest | undefined;
  partial: PartialArtifact<unknown> | undefined;
  /** Identifies this run's log of received chunks, which is `order`. */
  readonly logId: string;
  readonly order: number[] = [];
  /** Chunks that are not holes. */
  chunkTotal = 0;

  constructor(artifact: FetchSubject, deps: FetchDeps) {
    this.artifact = artifact;
    this.#deps = deps;
    this.#requester = createRequester(deps.transport, this.signal);
    this.#holders = new Holders(artifact, deps, deps.rng);
    this.#holders.addReported(deps.sources ?? []);
    this.#neighbours = new Neighbours(this.#holders, deps.clock, 0);
    this.logId = Buffer.from(deps.random.bytes(6)).toString("hex");
  }

  get signal(): AbortSignal {
    return this.#abort.signal;
  }

  get chunksHere(): number {
    return this.chunkTotal - this.#chunksLeft;
  }

  /** Chunks that other nodes are known to have, without holes. */
  *known(): Iterable<readonly [nodeId: string, chunks: number, complete: boolean]> {
    const holes = (this.partial?.have.length ?? 0) - this.chunkTotal;
    for (const { nodeId, have, complete } of this.#neighbours) {
      if (have !== undefined) yield [nodeId, have.count - holes, complete];
    }
  }

  cancel(reason: unknown): void {
    this.#abort.abort(reason);
    this.#settle?.reject(reason);
  }

  /** Ends the backoff of a node that is reachable again. */
  wake(nodeId: string): void {
    const neighbour = this.#neighbours.get(nodeId);
    if (neighbour !== undefined) neighbour.notBefore = 0;
    if (this.partial !== undefined) this.#pump();
  }

  /** @throws AppError fetch_failed, disk_space_low; the reason given to `cancel` */
  async run(): Promise<void> {
    const { store } = this.#deps;
    const known = await store.partialManifest(this.artifact.digest);
    const manifest =
      known ?? (await findManifest(this.#deps, this.#holders, this.artifact, this.signal));
    this.signal.throwIfAborted();
    this.manifest = manifest;
    const partial = await this.#deps.openPartial(manifest);
    try {
      const holes = findHoles(manifest);
      this.chunkTotal = holes.length - holes.count;
      this.#chunksLeft = holes.length - partial.have.count;
      this.#counted = new Bitfield(holes.length, partial.have.bytes);
      this.#neighbours = new Neighbours(this.#holders, this.#deps.clock, holes.length);
      this.#reservation = await store.reserveSpace?.(this.#chunksLeft * manifest.chunkSizeBytes);
      this.#lacking = lackingByHash(partial);
      this.#missing = new LackingChunks(partial.have);
      this.partial = partial;
      this.#deps.onProgress(this);
      // Without a sink, chunks pass through this thread, which then gets the disk's error itself.
      this.#sink = await this.#deps.dataChannels
        ?.open(partial.packs ?? partial.path, manifest)
        .catch(() => undefined);
      await this.#reuse(partial);
      this.#bucket = this.#openBucket(partial);
      if (!partial.have.isFull) await this.#exchange();
      await this.#sink?.close();
      await partial.finish();
    } finally {
      await this.#sink?.close().catch(() => undefined);
      await partial.close().finally(() => this.#reservation?.release());
    }
  }

  async #reuse(partial: PartialArtifact<unknown>): Promise<void> {
    // What the packs have already was never counted as missing.
    const before = partial.packs === undefined ? this.#chunksLeft : this.chunkTotal;
    const { store, log } = this.#deps;
    const put = (index: number, chunk: Chunk) => this.#put(index, chunk);
    const { signal } = this;
    const lacking = this.#lacking;
    await reuseChunks({
      store,
      cache: this.#deps.cache,
      partial,
      lacking,
      put,
      sink: this.#sink,
      signal,
      log,
    });
    const reused = before - this.#chunksLeft;
    if (reused > 0) this.#deps.onReused(this.artifact.digest, reused);
  }

  /** Writes a verified chunk at every index that has the same bytes. */
  async #put(index: number, chunk: Chunk): Promise<void> {
    const partial = this.partial;
    if (partial === undefined) return;
    const key = hashKey(partial.manifest, index);
    const all = this.#lacking.get(key) ?? [];
    for (const same of all.includes(index) ? new Set([index, ...all]) : all) {
      if (partial.have.has(same)) continue;
      if (chunk !== "written") await partial.writeChunk(same, chunk);
      else if (same === index) await partial.wrote(index);
      else
        for (const bytes of await partial.readChunks([index]))
          await partial.writeChunk(same, bytes);
      this.#missing.delete(same);
      // Two responses may write the same chunk: it counts once.
      if (!this.#counted.set(same)) continue;
      this.order.push(same);
      this.#reservation?.wrote(chunkLength(partial.manifest, same));
      this.#chunksLeft--;
    }
    this.#lacking.delete(key);
    this.#deps.onProgress(this);
  }

  /* ---- requests ------------------------------------------------------------------------------ */

  #openBucket({ have }: PartialArtifact<unknown>): BucketReads | undefined {
    const { bucket, clock, rng, onReceived } = this.#deps;
    if (bucket === undefined) return undefined;
    const { digest } = this.artifact;
    return new BucketReads({
      bucket,
      digest,
      have,
      hasLiveHolder: () => this.#holders.hasLiveHolder(),
      isAtNeighbour: (index) => (this.#neighbours.availability[index] ?? 0) > 0,
      onChunk: async (index, chunk) => {
        onReceived(digest, BUCKET_SOURCE, chunk.length);
        this.#holders.saw();
        await this.#put(index, chunk).catch((error: unknown) => this.#settle?.reject(error));
        if (this.#chunksLeft === 0) this.#pump();
      },
      signal: this.signal,
      clock,
      rng,
    });
  }

  async #exchange(): Promise<void> {
    const { clock } = this.#deps;
    let timer: { cancel(): void } | undefined;
    try {
      await new Promise<void>((resolve, reject) => {
        this.#settle = { resolve, reject };
        const tick = () => {
          timer = clock.after(TICK_MS, tick);
          try {
            this.#tick();
          } catch (error) {
            reject(error instanceof Error ? error : new Error(errorText(error)));
          }
        };
        tick();
        if (this.signal.aborted) reject(this.signal.reason as Error);
      });
    } finally {
      timer?.cancel();
      this.#settle = undefined;
      // Aborts requests in progress, whose responses are of no use any more.
      this.#abort.abort(new AppError("job_cancelled", "the fetch has ended"));
    }
  }

  #tick(): void {
    const missing = this.#missing;
    if (missing.size === 0 || this.#neighbours.isAnyWithin(missing)) this.#holders.saw();
    this.#holders.assertAny(() => missing.indexes(), this.#bucket?.problem);
    this.#neighbours.meet(missing);
    this.#rescan();
    const now = this.#deps.clock.monotonic();
    if (now - this.#checkpointAt >= CHECKPOINT_MS) {
      this.#checkpointAt = now;
      this.partial?.checkpoint().catch((error: unknown) => this.#settle?.reject(error));
    }
    this.#pump();
    this.#bucket?.pump();
  }

  #pump(): void {
    const partial = this.partial;
    if (partial === undefined || this.signal.aborted || this.#settle === undefined) return;
    if (partial.have.isFull && this.#chunksLeft === 0) return this.#settle.resolve();
    const now = this.#deps.clock.monotonic();
    for (const neighbour of this.#neighbours) {
      if (neighbour.notBefore > now) continue;
      if (neighbour.have === undefined || (neighbour.requests === 0 && !neighbour.complete)) {
        this.#poll(neighbour, now);
      }
      if (neighbour.have !== undefined) this.#fill(neighbour, partial);
    }
  }

  /** Sends requests to a neighbour as far as its window allows. */
  #fill(neighbour: Neighbour, partial: PartialArtifact<unknown>): void {
    const { chunkSizeBytes } = partial.manifest;
    while (neighbour.capacity(chunkSizeBytes) > 0 && neighbour.notBefore === 0) {
      const max = neighbour.perRequest(chunkSizeBytes);
      const limit = Math.min(neighbour.capacity(chunkSizeBytes), max);
      // Waits until the window allows a whole request.
      if (limit < max && neighbour.requests > 0) return;
      let fresh = neighbour.seed && neighbour.complete && !neighbour.freshDone;
      if (fresh && this.#chunksLeft <= this.#inFlight.size + neighbour.outstanding) {
        // All missing chunks have been requested, but this neighbour may still help out slow ones.
        if (neighbour.outstanding > 0) return;
        fresh = false;
      }
      if (!fresh && neighbour.isResting && this.#neighbours.hasPartial) return;
      if (!fresh && neighbour.hasNothing) return;
      const indexes = fresh ? [] : this.#choose(neighbour, limit);
      neighbour.hasNothing = !fresh && indexes.length === 0;
      if (neighbour.hasNothing) return;
      const count = fresh ? limit : indexes.length;
      void this.#request(neighbour, partial, { fresh, indexes, count });
    }
  }

  #choose(neighbour: Neighbour, limit: number): number[] {
    const isLacking = (index: number) =>
      neighbour.has(index) && this.partial?.have.has(index) === false;
    const indexes = pickRarest({
      lacking: this.#missing,
      limit,
      isWanted: (index) => !this.#inFlight.has(index) && isLacking(index),
      availability: (index) => this.#neighbours.availability[index] ?? 0,
      random: this.#deps.rng,
    });
    if (indexes.length > 0) return indexes;
    const before = this.#deps.clock.monotonic() - RESCUE_MS;
    return [...this.#inFlight]
      .filter(
        ([index, { since, from }]) =>
          since < before && from.length < 2 && !from.includes(neighbour) && isLacking(index),
      )
      .slice(0, limit)
      .map(([index]) => index);
  }

  async #request(
    neighbour: Neighbour,
    partial: PartialArtifact<unknown>,
    plan: { fresh: boolean; indexes: readonly number[]; count: number },
  ): Promise<void> {
    const { digest } = this.artifact;
    const since = this.#deps.clock.monotonic();
    for (const index of plan.indexes) {
      const known = this.#inFlight.get(index);
      if (known === undefined) this.#inFlight.set(index, { since, from: [neighbour] });
      else known.from.push(neighbour);
    }
    neighbour.requested(plan.count);
    let bytes = 0;
    try {
      const arrival = await fetchChunks(
        { ...this.#deps, requester: this.#requester, sink: this.#sink, manifest: partial.manifest },
        {
          neighbour,
          digest,
          ...(plan.fresh ? { limit: plan.count, exclude: this.#exclude(neighbour) } : plan),
          timeoutMs: REQUEST_TIMEOUT_MS,
          signal: this.signal,
        },
      );
      const { head } = arrival;
      if (plan.fresh && head.exhausted) neighbour.exhausted();
      const requested = plan.fresh ? undefined : new Set(plan.indexes);
      bytes = await this.#take(neighbour, arrival, requested);
      if (bytes > 0) this.#bucket?.onPeerDelivered();
      neighbour.failures = 0;
      neighbour.learn(head, this.#neighbours.availability.length);
      for (const index of head.missing) neighbour.lacks(index);
    } catch (error) {
      if (error instanceof DiskFault) this.#settle?.reject(error);
      this.#failed(neighbour, error);
    } finally {
      neighbour.responded(plan.count, bytes);
      this.#land(neighbour, plan.indexes);
      this.#pump();
    }
  }

  /**
   * Searches all neighbours again for chunks to request. `hasNothing` saves that search, which
   * walks through all missing chunks, while nothing has changed.
   */
  #rescan(): void {
    for (const neighbour of this.#neighbours) neighbour.hasNothing = false;
  }

  /** Notes that these chunks are no longer expected from that neighbour. */
  #land(neighbour: Neighbour, indexes: readonly number[]): void {
    for (const index of indexes) {
      const from = this.#inFlight.get(index)?.from;
      if (from === undefined) continue;
      const at = from.indexOf(neighbour);
      if (at >= 0) from.splice(at, 1);
      if (from.length > 0) continue;
      this.#inFlight.delete(index);
      if (this.partial?.have.has(index) !== true) this.#rescan();
    }
  }

  /**
   * Chunks that a complete holder need not send: those that are here or requested, and the shares
   * of other complete holders.
   */
  #exclude(neighbour: Neighbour): Uint8Array {
    const exclude = new Bitfield(this.#neighbours.availability.length, this.partial?.have.bytes);
    for (const index of this.#inFlight.keys()) exclude.set(index);
    excludeSharesOfOthers(exclude, neighbour, this.#neighbours);
    return exclude.bytes;
  }

  /** Verifies and writes the chunks of a response; returns their size without compression. */
  async #take(
    neighbour: Neighbour,
    { head, chunk: arrived }: Arrival,
    requested: ReadonlySet<number> | undefined,
  ): Promise<number> {
    const { onReceived } = this.#deps;
    const partial = this.partial;
    let bytes = 0;
    for (const [n, [index, length]] of head.chunks.entries()) {
      onReceived(this.artifact.digest, neighbour.nodeId, length);
      neighbour.receivedBytes += length;
      if (partial === undefined || this.signal.aborted) return bytes;
      if (index >= partial.have.length || requested?.has(index) === false) {
        throw new AppError(
          "wire_invalid",
          `${neighbour.nodeId} sent a chunk that was not requested`,
        );
      }
      bytes += chunkLength(partial.manifest, index);
      if (partial.have.has(index)) continue;
      const chunk = await arrived(n);
      if (chunk === undefined) {
        const text = `chunk ${index} from ${neighbour.nodeId} does not match its hash`;
        throw new AppError("chunk_mismatch", text, { meta: { index } });
      }
      try {
        await this.#put(index, chunk);
      } catch (error) {
        // This node's disk failed, not the peer.
        this.#settle?.reject(error);
        throw error;
      }
    }
    return bytes;
  }

  #failed(neighbour: Neighbour, error: unknown): void {
    if (this.signal.aborted) return;
    const { nodeId } = neighbour;
    const { artifact_id, digest } = this.artifact;
    const fields = { node_id: nodeId, artifact_id, reason: errorText(error) };
    if (isAppError(error, "chunk_mismatch")) {
      this.#deps.onMismatch(digest, nodeId, Number(error.meta["index"]));
      this.#deps.log.warn("a peer sent a wrong chunk and gets no more requests", fields);
      return this.#ban(nodeId);
    }
    this.#deps.log.debug("a peer did not deliver", fields);
    if (isAppError(error, "artifact_source_missing")) neighbour.forget();
    neighbour.failed(this.#deps.rng);
    const wait = neighbour.notBefore - this.#deps.clock.monotonic();
    this.#deps.clock.after(wait, () => {
      neighbour.notBefore = 0;
      this.#pump();
    });
  }

  #ban(nodeId: string): void {
    this.#holders.ban(nodeId);
    this.#neighbours.drop(nodeId);
  }

  #poll(neighbour: Neighbour, now: number): void {
    if (neighbour.polling || now < neighbour.pollAt) return;
    neighbour.polling = true;
    void this.#requestHave(neighbour).finally(() => {
      neighbour.polling = false;
      this.#pump();
    });
  }

  async #requestHave(neighbour: Neighbour): Promise<void> {
    const { digest } = this.artifact;
    const { log, cursor } = neighbour;
    const before = neighbour.have?.count ?? 0;
    try {
      const request = { v: 1, kind: "have", digest, log, cursor } as const;
      const response = await this.#requester.request(neighbour, request, {
        timeoutMs: HAVE_TIMEOUT_MS,
      });
      const { head, body } = decodeMessage(haveResponseSchema, response);
      const whole = head.haves === undefined ? body : undefined;
      if (this.#holders.isBanned(neighbour.nodeId)) return;
      neighbour.learn(head, this.#neighbours.availability.length, whole);
      neighbour.failures = 0;
      this.#holders.addReported(head.fetchers);
      const isNew = (neighbour.have?.count ?? 0) > before;
      const pause = isNew || this.#chunksLeft > 0 ? POLL_MS.busy : POLL_MS.idle;
      neighbour.pollAt = this.#deps.clock.monotonic() + pause;
    } catch (error) {
      this.#failed(neighbour, error);
    }
  }
}
