/**
 * The swarm: exchanges an artifact's chunks between nodes. Each chunk comes from any node that has
 * it, and is served to others as soon as it is here.
 *
 * Chunks travel over data channels (channels/), from disk to disk in a thread of their own;
 * manifests and have-maps travel over the members' connections. Measured (`npm run bench --
 * swarm`): eight daemons on two cores need half the processor time for a chunk that way, because
 * bytes that pass through the main thread make V8 collect its large heap again and again. Where no
 * data channel can be opened, chunks also travel over the members' connections, in the same
 * messages.
 */
import {
  AppError,
  chunkCount,
  errorText,
  listDataChunks,
  isAppError,
  seededRandom,
  timestampNow,
  untilTick,
  type ArtifactRecord,
  type BucketChunks,
  type ChunkCache,
  type ChunkFetcher,
  type ChunkImageStore,
  type ChunkManifest,
  type Holding,
  type PreparedImage,
  type SwarmView,
} from "../../domain/index.ts";
import { ConnectionPool } from "../channels/connection-pool.ts";
import type { DataChannels } from "../channels/data-channels.ts";
import type { Pack } from "../channels/messages.ts";
import type { Liveness, Deps, PeerId, Swarm } from "../ports/ports.ts";
import type { Compressor } from "../channels/compression.ts";
import { DemandHolders } from "./demand-holders.ts";
import { DemandFetcher, type DemandDeps } from "./demand.ts";
import { FetchTask } from "./fetcher.ts";
import { Holders } from "./holders.ts";
import { Limiter } from "./limiter.ts";
import { findManifest } from "./manifest.ts";
import { encodeMessage } from "./messages.ts";
import { SwarmServer } from "./server.ts";
import { createStartListExchange } from "./start-list-exchange.ts";
import { Tallies } from "./tally.ts";
import type { SwarmStore } from "./store.ts";

export type { SwarmStore } from "./store.ts";
export { zlibCompressor, type Compressor } from "../channels/compression.ts";

/** While it fetches, a node writes its own holding fact at most this often. */
const HOLDING_MS = 2_000;
const SWEEP_MS = 10_000;
const COMPLAIN_MS = 60_000;
const ACCUSE_TIMEOUT_MS = 10_000;

export interface SwarmDeps extends Deps {
  readonly liveness: Liveness;
  readonly store: SwarmStore;
  /** Absent: no chunks are fetched on demand. */
  readonly chunks?: { readonly cache: ChunkCache; readonly images: ChunkImageStore };
  /** One more holder, which is asked after the nodes. */
  readonly bucket?: BucketChunks;
  /** Bytes per second; 0: no limit. */
  readonly uploadLimitBps: number;
  /** Absent: chunks are sent uncompressed. */
  readonly compress?: Compressor;
  /** Absent: chunks travel over the transport. */
  readonly dataChannels?: DataChannels;
  /** Writes this node's holding fact, or deletes it. */
  readonly publishHolding: (artifactId: string, holding: Holding | undefined) => Promise<void>;
}

interface Running {
  readonly task: FetchTask;
  readonly done: Promise<void>;
  readonly listeners: Set<() => void>;
  /** Callers that wait for the fetch; it is cancelled when the last one leaves. */
  waiting: number;
}

export interface RunningSwarm extends Swarm {
  start(): void;
  stop(): Promise<void>;
}

/** @throws AppError artifact_not_ready with what the record lacks, before any request to a peer */
function assertFetchable({ artifact_id: id, digest, ext4_size_bytes }: ArtifactRecord): void {
  const missing = [
    ...(digest === "" ? ["a digest"] : []),
    ...(ext4_size_bytes > 0 ? [] : ["a size"]),
  ];
  if (missing.length === 0) return;
  throw new AppError("artifact_not_ready", `artifact ${id} lacks ${missing.join(" and ")}`);
}

export const createSwarm = (deps: SwarmDeps): RunningSwarm => new NodeSwarm(deps);

class NodeSwarm implements RunningSwarm {
  readonly startLists: Swarm["startLists"];
  readonly #deps: SwarmDeps;
  readonly #running = new Map<string, Running>();
  readonly #published = new Map<string, number>();
  readonly #upload: Limiter;
  readonly #server: SwarmServer;
  readonly #tallies: Tallies;
  readonly #rng: () => number;
  readonly #complained = new Map<PeerId, number>();
  readonly #undo: (() => void)[] = [];
  readonly #damaged = new Set<(digest: string) => void>();
  #sweep: { cancel(): void } | undefined;
  readonly #pool: ConnectionPool | undefined;
  readonly #demandPools: DemandDeps["pools"];
  readonly #demandHolders: DemandHolders;
  #stopped = false;

  constructor(deps: SwarmDeps) {
    this.#deps = deps;
    const { clock, store, members } = deps;
    const seed = new DataView(Uint8Array.from(deps.random.bytes(4)).buffer).getUint32(0);
    const random = seededRandom(seed);
    this.#rng = random;
    this.#upload = new Limiter(clock, deps.uploadLimitBps > 0 ? deps.uploadLimitBps : Infinity);
    this.#tallies = new Tallies(clock);
    this.#pool = deps.dataChannels && new ConnectionPool(deps, deps.dataChannels);
    this.#demandPools = deps.dataChannels &&
      this.#pool && { urgent: new ConnectionPool(deps, deps.dataChannels), background: this.#pool };
    this.#demandHolders = new DemandHolders(deps, random);
    this.startLists = createStartListExchange(deps.transport, this.#demandHolders);
    this.#server = new SwarmServer({
      store,
      startLists: deps.chunks?.images,
      members,
      clock,
      random,
      limiter: this.#upload,
      compress: deps.compress,
      task: (digest) => this.#running.get(digest)?.task,
      onSent: (digest, _nodeId, bytes) => this.#tallies.sent(digest, bytes),
      onChunksKnown: (digest, chunks) => this.#tallies.chunks(digest, chunks),
      onAccused: (...found) => this.#onAccused(...found),
      onUnreadable: (digest) => this.reportDamage(digest),
    });
  }

  start(): void {
    const { transport, liveness, members, clock, dataChannels } = this.#deps;
    const response = (from: PeerId, body: Uint8Array, pack?: Pack) => {
      if (this.#stopped) throw new AppError("daemon_draining", "the swarm is stopping");
      return this.#server.respond(from, body, pack).catch((error: unknown) => {
        if (isAppError(error, "wire_invalid")) this.#onInvalid(from);
        throw error;
      });
    };
    transport.handle("swarm", (from, body) => response(from, body));
    dataChannels?.serve(response);
    if (this.#pool !== undefined) this.#undo.push(this.#pool.start());
    const wake = (nodeId: string) => {
      for (const { task } of this.#running.values()) task.wake(nodeId);
    };
    this.#undo.push(
      liveness.onChange((nodeId, state) => {
        if (state === "alive") wake(nodeId);
      }),
      transport.onConnection((peer, connected) => {
        if (connected) wake(members.findNode(peer) ?? "");
      }),
    );
    const sweep = () => {
      this.#server.sweep();
      this.#sweep = clock.after(untilTick(clock, SWEEP_MS), sweep);
    };
    sweep();
  }

  /** Counts every invalid request; logs at most one a minute for each peer. */
  #onInvalid(from: PeerId): void {
    const { clock, log } = this.#deps;
    this.#tallies.invalid();
    const now = clock.monotonic();
    if (now - (this.#complained.get(from) ?? -Infinity) < COMPLAIN_MS) return;
    this.#complained.set(from, now);
    log.warn("a peer sent an invalid swarm request", { peer: from });
  }

  /**
   * Notifies a peer that it sent a wrong chunk: its disk may be damaged, and its own scrub may take
   * days to find that.
   */
  #accuse(digest: string, nodeId: string, index: number): void {
    const { members, transport, log } = this.#deps;
    const body = encodeMessage({ v: 1, kind: "mismatch", digest, index });
    transport
      .request(members.findPeer(nodeId) ?? "", "swarm", body, { timeoutMs: ACCUSE_TIMEOUT_MS })
      .catch((error: unknown) => {
        log.debug("a peer could not be notified of its wrong chunk", {
          node_id: nodeId,
          reason: errorText(error),
        });
      });
  }

  #onAccused(digest: string, index: number, nodeId: string, isRight: boolean): void {
    const where = isRight
      ? "the chunk on this disk is intact"
      : "the chunk on this disk is damaged";
    const fields = { digest, chunk: index, node_id: nodeId };
    this.#deps.log.warn(`a peer got a wrong chunk from this node: ${where}`, fields);
    if (!isRight) this.reportDamage(digest);
  }

  reportDamage(digest: string): void {
    for (const listener of this.#damaged) listener(digest);
  }

  paceUpload = (receiver: string, bytes: number): Promise<void> =>
    this.#upload.take(`${receiver} layers`, bytes);

  onDamaged(listener: (digest: string) => void): () => void {
    this.#damaged.add(listener);
    return () => this.#damaged.delete(listener);
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    for (const undo of this.#undo) undo();
    this.#sweep?.cancel();
    const running = [...this.#running.values()];
    for (const { task } of running) {
      task.cancel(new AppError("daemon_draining", "the daemon is stopping"));
    }
    this.#upload.close();
    await Promise.allSettled(running.map(({ done }) => done));
    await this.#deps.dataChannels?.close();
  }

  async fetch(
    artifact: ArtifactRecord,
    options: { signal: AbortSignal; onProgress?: (done: number, total: number) => void },
  ): Promise<void> {
    const { store } = this.#deps;
    const { digest } = artifact;
    options.signal.throwIfAborted();
    assertFetchable(artifact);
    if (this.#stopped) throw new AppError("daemon_draining", "the daemon is stopping");
    if (store.findDigest(digest) !== undefined && !store.isSuspect(digest)) {
      if (store.find(artifact.artifact_id)?.digest !== digest) {
        await store.addSidecar(digest, { artifact });
      }
      return;
    }
    const running = this.#running.get(digest) ?? this.#begin(artifact);
    await this.#wait(running, options);
    // The fetch may have been for another artifact id with the same bytes.
    if (running.task.artifact.artifact_id !== artifact.artifact_id) {
      await store.addSidecar(digest, { artifact });
    }
  }

  async fetchManifest(artifact: ArtifactRecord, signal: AbortSignal): Promise<ChunkManifest> {
    assertFetchable(artifact);
    this.#openDemandChannels(artifact.artifact_id, artifact.digest);
    const holders = new Holders(artifact, this.#deps, this.#rng);
    return findManifest({ ...this.#deps, rng: this.#rng }, holders, artifact, signal);
  }

  /** A data channel takes several round trips to open, which should precede a guest's reads. */
  #openDemandChannels(artifactId: string, digest: string): void {
    const pools = this.#demandPools;
    if (pools === undefined || this.#deps.store.findDigest(digest) !== undefined) return;
    for (const { peerId } of this.#demandHolders.find({ artifactId, digest })) {
      pools.urgent.to(peerId);
      pools.background.to(peerId);
    }
  }

  offerChunks = (manifest: ChunkManifest): string => this.#server.offer(manifest);

  fetchOffered: Swarm["fetchOffered"] = async ({ nodeId, digest, sizeBytes }, options) => {
    const { signal, onProgress, onComplete } = options;
    const { bucket: _bucket, ...deps } = this.#deps;
    const { packed } = deps.store;
    signal.throwIfAborted();
    if (packed === undefined) throw new AppError("internal", "the swarm has no chunk store");
    const subject = { artifact_id: digest, digest, ext4_size_bytes: sizeBytes };
    const task = new FetchTask(subject, {
      ...deps,
      compress: deps.compress,
      cache: deps.chunks?.cache,
      pool: this.#pool,
      rng: this.#rng,
      sources: [nodeId],
      openPartial: (manifest) => packed.receive(digest, manifest, () => onComplete(manifest)),
      onReceived: (_digest, from, bytes) => this.#tallies.received(digest, from, bytes),
      onReused: () => undefined,
      onMismatch: () => this.#tallies.mismatch(),
      onProgress,
    });
    const cancel = () => task.cancel(signal.reason);
    signal.addEventListener("abort", cancel, { once: true });
    await task.run().finally(() => signal.removeEventListener("abort", cancel));
  };

  openFetcher(image: PreparedImage): ChunkFetcher {
    const { chunks, compress } = this.#deps;
    if (chunks === undefined) throw new AppError("internal", "the swarm has no chunk cache");
    const { digest } = image;
    this.#openDemandChannels(image.artifactId, digest);
    return new DemandFetcher(image, {
      ...this.#deps,
      cache: chunks.cache,
      holders: this.#demandHolders,
      compress,
      ...(this.#demandPools && { pools: this.#demandPools }),
      onReceived: (nodeId, bytes) => this.#tallies.received(digest, nodeId, bytes),
      onMismatch: (nodeId, index) => {
        this.#tallies.mismatch();
        this.#accuse(digest, nodeId, index);
      },
    });
  }

  async #wait(
    running: Running,
    options: { signal: AbortSignal; onProgress?: (done: number, total: number) => void },
  ): Promise<void> {
    const { signal, onProgress } = options;
    const { task } = running;
    const notify = () => {
      const size = task.manifest?.chunkSizeBytes ?? 0;
      onProgress?.(task.chunksHere * size, task.chunkTotal * size);
    };
    running.listeners.add(notify);
    running.waiting++;
    let onAbort: () => void = () => undefined;
    const aborted = new Promise<never>((_, reject) => {
      onAbort = () => {
        running.waiting--;
        if (running.waiting === 0) task.cancel(signal.reason);
        reject(signal.reason as Error);
      };
      signal.addEventListener("abort", onAbort, { once: true });
    });
    try {
      await Promise.race([running.done, aborted]);
    } catch (error) {
      // The last caller to leave waits until the chunks are saved and the partial can be opened
      // again.
      if (running.waiting === 0) await running.done.catch(() => undefined);
      throw error;
    } finally {
      signal.removeEventListener("abort", onAbort);
      running.listeners.delete(notify);
    }
  }

  #begin(artifact: ArtifactRecord): Running {
    const { digest } = artifact;
    const listeners = new Set<() => void>();
    const task = new FetchTask(artifact, {
      ...this.#deps,
      compress: this.#deps.compress,
      cache: this.#deps.chunks?.cache,
      pool: this.#pool,
      rng: this.#rng,
      openPartial: (manifest) => this.#deps.store.openPartial(artifact, manifest),
      onReceived: (_digest, nodeId, bytes) => this.#tallies.received(digest, nodeId, bytes),
      onReused: (_digest, chunks) => this.#tallies.reused(digest, chunks),
      onMismatch: (_digest, nodeId, index) => {
        this.#tallies.mismatch();
        this.#accuse(digest, nodeId, index);
      },
      onProgress: (running) => {
        this.#tallies.chunks(digest, running.chunkTotal);
        this.#publish(running);
        for (const listener of listeners) listener();
      },
    });
    const done = task.run().finally(() => {
      this.#running.delete(digest);
      this.#published.delete(digest);
    });
    const running = { task, done: this.#concluded(done, artifact), listeners, waiting: 0 };
    running.done.catch(() => undefined);
    this.#running.set(digest, running);
    return running;
  }

  /** Publishes at once that this node has the whole artifact. */
  async #concluded(done: Promise<void>, artifact: ArtifactRecord): Promise<void> {
    await done;
    const { artifact_id, digest, ext4_size_bytes: size_bytes } = artifact;
    const verified_at = timestampNow(this.#deps.clock);
    await this.#deps.publishHolding(artifact_id, {
      artifact_id,
      digest,
      size_bytes,
      complete: true,
      verified_at,
    });
  }

  #publish(task: FetchTask): void {
    const { clock, publishHolding, log } = this.#deps;
    const { artifact_id, digest, ext4_size_bytes: size_bytes } = task.artifact;
    const now = clock.monotonic();
    if (now - (this.#published.get(digest) ?? -Infinity) < HOLDING_MS) return;
    if (task.chunksHere === task.chunkTotal) return;
    this.#published.set(digest, now);
    const have_chunks = task.chunksHere;
    const holding = { artifact_id, digest, size_bytes, complete: false, have_chunks };
    publishHolding(artifact_id, holding).catch((err: unknown) => {
      log.warn("a holding could not be published", { artifact_id, err });
    });
  }

  counters(): Readonly<Record<string, number>> {
    return this.#tallies.totals();
  }

  views(artifactId?: string): readonly SwarmView[] {
    const { catalog, members } = this.#deps;
    const byArtifact = new Map<string, SwarmView>();
    for (const { id, owner, value } of catalog.list("holding", { id: artifactId })) {
      if (value === undefined) continue;
      const { digest, size_bytes } = value;
      const chunk_count = this.#chunkCount(digest, size_bytes);
      let view = byArtifact.get(id);
      if (view === undefined) {
        view = { artifact_id: id, digest, size_bytes, chunk_count, nodes: [] };
        byArtifact.set(id, view);
      }
      const task = this.#running.get(digest)?.task;
      const reported = [...(task?.known() ?? [])].find(([nodeId]) => nodeId === owner);
      const isSelf = owner === members.self;
      const own = isSelf ? this.#tallies.view(digest) : undefined;
      const here = isSelf && task !== undefined ? task.chunksHere : reported?.[1];
      const complete = value.complete || reported?.[2] === true;
      view.nodes.push({
        node_id: owner,
        have_chunks: complete ? chunk_count : Math.max(here ?? 0, value.have_chunks ?? 0),
        complete,
        reused_chunks: own?.reused_chunks ?? 0,
        sources: own?.sources ?? {},
        sent_bytes: own?.sent_bytes ?? 0,
        down_bps: own?.down_bps ?? 0,
        up_bps: own?.up_bps ?? 0,
      });
    }
    return [...byArtifact.values()];
  }

  /** Leaves out holes if the manifest has been seen since the start. */
  #chunkCount(digest: string, sizeBytes: number): number {
    const known = this.#tallies.getChunkCount(digest);
    if (known !== undefined) return known;
    const manifest = this.#running.get(digest)?.task.manifest;
    if (manifest !== undefined) return listDataChunks(manifest).length;
    return chunkCount({ sizeBytes, chunkSizeBytes: 65_536 });
  }
}
