/**
 * Serves manifests, have-maps and chunks of artifacts that are complete here or being fetched,
 * within the upload limit and fairly between peers.
 */
import { hash } from "node:crypto";
import {
  AppError,
  Bitfield,
  FreshPool,
  chunkCount,
  encodeChunkManifest,
  findHoles,
  isHole,
  listDataChunks,
  mergeStartLists,
  type ChunkImageStore,
  viewEncodedManifest,
  type ChunkManifest,
} from "../../domain/index.ts";
import type { Clock } from "../../domain/index.ts";
import type { ChunkFile, Pack } from "../channels/messages.ts";
import type { Members, PeerId } from "../ports/ports.ts";
import { createThrottle } from "../ports/throttle.ts";
import { Deflater, type Compressor } from "../channels/compression.ts";
import type { FetchTask } from "./fetcher.ts";
import type { Limiter } from "./limiter.ts";
import { encodeManifestPart } from "./manifest-parts.ts";
import {
  FETCHERS_MAX,
  HAVES_MAX,
  decodeMessage,
  encodeMessage,
  swarmRequestSchema,
  type ChunksResponse,
  type HaveResponse,
  type HavesPart,
  type SwarmRequest,
} from "./messages.ts";
import { matchesHash } from "./reuse.ts";
import type { SwarmStore } from "./store.ts";

/** Forgets a served artifact after this long without requests. */
const IDLE_MS = 30_000;
/** A manifest takes about 5 MiB, so beyond this number the idle artifacts give theirs up. */
const MANY_SERVED = { count: 16, idleMs: 2_000 } as const;
/** Maximum number of requests of one peer that may wait for the limiter. */
const MAX_WAITING_PER_PEER = 64;
const COMPLETE_LOG = "complete";
/** When a peer reports wrong chunks from here, at most one is read again in this time. */
const RECHECK_MS = 10_000;

interface Served {
  requestedAt: number;
  /** Time of the last request by node id. */
  readonly requesters: Map<string, number>;
  readonly deflater: Deflater;
  manifest: ChunkManifest | undefined;
  encoded: Uint8Array | undefined;
  fresh: FreshPool | undefined;
  /** The chunks are in the chunk store, but are no artifact. */
  isOffer?: true;
}

interface ServerDeps {
  readonly store: SwarmStore;
  readonly startLists?: Pick<ChunkImageStore, "readStartList" | "updateStartList"> | undefined;
  readonly members: Members;
  readonly clock: Clock;
  readonly limiter: Limiter;
  readonly random: () => number;
  readonly compress: Compressor | undefined;
  readonly task: (digest: string) => FetchTask | undefined;
  readonly onSent: (digest: string, nodeId: string, bytes: number) => void;
  readonly onChunksKnown: (digest: string, chunks: number) => void;
  /** Called after a node reported a wrong chunk; `isRight`: the chunk on this disk is intact. */
  readonly onAccused: (digest: string, index: number, nodeId: string, isRight: boolean) => void;
  /** Called when chunks of a packed image that is complete here cannot be read. */
  readonly onUnreadable: (digest: string) => void;
}

/** The requesting node, and how chunks get to it. */
interface Taker {
  readonly nodeId: string;
  readonly pack: Pack | undefined;
  readonly isUrgent?: boolean;
}

interface Sent {
  readonly chunks: ChunksResponse["chunks"];
  readonly bytes: Uint8Array[];
}

/** Where the bytes of a digest can be read now. */
interface Source {
  readonly complete: boolean;
  readonly path: string;
  /** Present if the chunks are in packs. @throws AppError artifact_source_missing */
  readonly locate?:
    ((manifest: ChunkManifest, indexes: readonly number[]) => Uint8Array) | undefined;
  readonly read: (indexes: readonly number[]) => Promise<readonly Uint8Array[]>;
  readonly has: (index: number) => boolean;
}

export class SwarmServer {
  readonly #deps: ServerDeps;
  readonly #served = new Map<string, Served>();
  readonly #mayAccuse: (nodeId: string) => boolean;

  constructor(deps: ServerDeps) {
    this.#deps = deps;
    this.#mayAccuse = createThrottle(deps.clock, RECHECK_MS);
  }

  /**
   * @param pack sends the chunks after the response by itself; absent: the response contains them
   * @throws AppError wire_invalid, artifact_source_missing, too_many_requests
   */
  async respond(from: PeerId, bytes: Uint8Array, pack?: Pack): Promise<Uint8Array> {
    const { head, body } = decodeMessage(swarmRequestSchema, bytes);
    const nodeId = this.#deps.members.findNode(from) ?? from;
    const served = this.#touch(head.digest, nodeId);
    switch (head.kind) {
      case "manifest":
        return this.#manifestPart(served, head);
      case "have":
        return this.#have(served, head, nodeId);
      case "chunks":
        return this.#chunks(served, head, { nodeId, pack, isUrgent: head.urgent === true });
      case "fresh":
        return this.#fresh(served, head, { nodeId, pack }, body);
      case "mismatch":
        return this.#recheck(served, head, nodeId);
      case "start_list":
        return this.#startList(head);
    }
  }

  /** @returns the digest under which the manifest and its chunks are served */
  offer(manifest: ChunkManifest): string {
    const encoded = encodeChunkManifest(manifest);
    const digest = `sha256:${hash("sha256", encoded)}`;
    const known = this.#served.get(digest) ?? this.#createServed();
    const requestedAt = this.#deps.clock.monotonic();
    this.#served.set(
      digest,
      Object.assign(known, { manifest, encoded, requestedAt, isOffer: true }),
    );
    return digest;
  }

  /** Forgets artifacts that no node requests any more. */
  sweep(): void {
    const now = this.#deps.clock.monotonic();
    for (const [digest, served] of this.#served) {
      if (now - served.requestedAt > IDLE_MS) this.#served.delete(digest);
    }
  }

  #createServed(): Served {
    return {
      requestedAt: this.#deps.clock.monotonic(),
      requesters: new Map(),
      deflater: new Deflater(this.#deps.compress),
      manifest: undefined,
      encoded: undefined,
      fresh: undefined,
    };
  }

  #touch(digest: string, nodeId: string): Served {
    const now = this.#deps.clock.monotonic();
    let served = this.#served.get(digest);
    if (served === undefined) {
      served = this.#createServed();
      // Requests for artifacts that are not here leave no trace.
      if (this.#isKnown(digest)) this.#served.set(digest, served);
    }
    served.requestedAt = now;
    served.requesters.delete(nodeId);
    served.requesters.set(nodeId, now);
    return served;
  }

  #isKnown(digest: string): boolean {
    return this.#isComplete(digest) || this.#deps.task(digest) !== undefined;
  }

  #isComplete(digest: string): boolean {
    const { store } = this.#deps;
    return store.findDigest(digest) !== undefined && !store.isSuspect(digest);
  }

  async #manifest(served: Served, digest: string): Promise<ChunkManifest> {
    if (served.manifest === undefined) {
      const { store, task, onChunksKnown } = this.#deps;
      const manifest = task(digest)?.manifest ?? (await store.manifest(digest));
      served.manifest = manifest;
      onChunksKnown(digest, listDataChunks(manifest).length);
      this.#dropIdleManifests(served);
    }
    return served.manifest;
  }

  /** The next request reads such a manifest again. That of an offer exists nowhere else. */
  #dropIdleManifests(kept: Served): void {
    const loaded = [...this.#served.values()].filter(({ manifest }) => manifest !== undefined);
    if (loaded.length <= MANY_SERVED.count) return;
    const now = this.#deps.clock.monotonic();
    for (const served of loaded) {
      const isIdle = served !== kept && now - served.requestedAt > MANY_SERVED.idleMs;
      if (isIdle && served.isOffer !== true) served.manifest = served.encoded = undefined;
    }
  }

  #source(digest: string): Source {
    const { store, task } = this.#deps;
    const { isOffer, manifest } = this.#served.get(digest) ?? {};
    if (isOffer === true && manifest !== undefined && store.packed !== undefined) {
      const { packed } = store;
      const read = (indexes: readonly number[]) => packed.readChunks(manifest, indexes);
      return { complete: true, path: packed.dir, locate: packed.locate, read, has: () => true };
    }
    const whole = this.#isComplete(digest) ? store.findDigest(digest) : undefined;
    if (whole !== undefined) {
      const read = (indexes: readonly number[]) => store.readChunks(digest, indexes);
      const packed = whole.isPacked === true ? store.packed : undefined;
      const path = packed?.dir ?? whole.path;
      return { complete: true, path, locate: packed?.locate, read, has: () => true };
    }
    const partial = task(digest)?.partial;
    if (partial === undefined) {
      throw new AppError("artifact_source_missing", `this node has no chunks of ${digest}`);
    }
    const { packs } = partial;
    return {
      complete: false,
      path: partial.path,
      locate: packs && ((_manifest, indexes) => packs.locate(indexes)),
      read: (indexes) => partial.readChunks(indexes),
      has: (index) => partial.have.has(index),
    };
  }

  async #manifestPart(
    served: Served,
    { digest, offset, sparse = false }: Extract<SwarmRequest, { kind: "manifest" }>,
  ): Promise<Uint8Array> {
    served.encoded ??= viewEncodedManifest(await this.#manifest(served, digest));
    return encodeManifestPart(served.encoded, offset, sparse);
  }

  #haves(digest: string, position: { log?: string; cursor?: number }): HavesPart {
    const task = this.#deps.task(digest);
    if (task?.partial === undefined || this.#isComplete(digest)) {
      return { complete: true, log: COMPLETE_LOG, cursor: 0, haves: [] };
    }
    const { logId: log, order } = task;
    if (position.log !== log || position.cursor === undefined || position.cursor > order.length) {
      return { complete: false, log, cursor: order.length };
    }
    const haves = order.slice(position.cursor, position.cursor + HAVES_MAX);
    return { complete: false, log, cursor: position.cursor + haves.length, haves };
  }

  async #have(
    served: Served,
    request: Extract<SwarmRequest, { kind: "have" }>,
    nodeId: string,
  ): Promise<Uint8Array> {
    this.#source(request.digest);
    const part = this.#haves(request.digest, request);
    const now = this.#deps.clock.monotonic();
    const fetchers = [...served.requesters]
      .filter(([id, at]) => id !== nodeId && now - at < IDLE_MS)
      .slice(-FETCHERS_MAX)
      .map(([id]) => id);
    const head: HaveResponse = { v: 1, ...part, fetchers };
    const whole = this.#deps.task(request.digest)?.partial?.have.bytes;
    return encodeMessage(head, part.haves === undefined && whole !== undefined ? [whole] : []);
  }

  async #chunks(
    served: Served,
    request: Extract<SwarmRequest, { kind: "chunks" }>,
    taker: Taker,
  ): Promise<Uint8Array> {
    const manifest = await this.#manifest(served, request.digest);
    const count = chunkCount(manifest);
    const { has } = this.#source(request.digest);
    const there = request.indexes.filter((index) => index < count && has(index));
    const missing = request.indexes.filter((index) => !there.includes(index));
    const sent = await this.#send(served, request.digest, taker, () => there, there.length);
    const part = this.#haves(request.digest, request);
    const head: ChunksResponse = { v: 1, ...part, chunks: sent.chunks, missing, exhausted: false };
    return encodeMessage(head, sent.bytes);
  }

  async #fresh(
    served: Served,
    request: Extract<SwarmRequest, { kind: "fresh" }>,
    taker: Taker,
    body: Uint8Array,
  ): Promise<Uint8Array> {
    const { digest, limit } = request;
    const manifest = await this.#manifest(served, digest);
    let exclude: Bitfield;
    try {
      exclude = new Bitfield(chunkCount(manifest), body);
    } catch (cause) {
      throw new AppError("wire_invalid", "a bitfield has the wrong length", { cause });
    }
    let wanted = 0;
    let sent: Sent = { chunks: [], bytes: [] };
    if (this.#source(digest).complete) {
      served.fresh ??= new FreshPool(findHoles(manifest), this.#deps.random);
      const pool = served.fresh;
      if (pool.size > 0) {
        // Chosen when it is this peer's turn, not when its request arrived.
        const choose = () => pool.take(limit, exclude);
        sent = await this.#send(served, digest, taker, choose, limit);
      }
      wanted = limit;
    }
    const part = this.#haves(digest, {});
    const exhausted = sent.chunks.length < wanted || wanted === 0;
    return encodeMessage(
      { v: 1, ...part, chunks: sent.chunks, missing: [], exhausted },
      sent.bytes,
    );
  }

  /** Keeps the chunks that it is offered, for as long as this node holds the artifact. */
  async #startList({
    digest,
    project,
    indexes: offered,
  }: Extract<SwarmRequest, { kind: "start_list" }>): Promise<Uint8Array> {
    const { startLists } = this.#deps;
    this.#source(digest);
    const key = { digest, project };
    if (offered !== undefined) {
      await startLists?.updateStartList(key, (list) => mergeStartLists(offered, list));
    }
    return encodeMessage({ v: 1, indexes: await startLists?.readStartList(key) });
  }

  /** Reads the reported chunk again, and no more than that, whichever node reports it. */
  async #recheck(
    served: Served,
    { digest, index }: Extract<SwarmRequest, { kind: "mismatch" }>,
    nodeId: string,
  ): Promise<Uint8Array> {
    if (!this.#mayAccuse(nodeId)) {
      throw new AppError("too_many_requests", `${nodeId} reports too many wrong chunks at once`);
    }
    const manifest = await this.#manifest(served, digest);
    const { has, read } = this.#source(digest);
    if (index >= chunkCount(manifest) || isHole(manifest, index) || !has(index)) {
      throw new AppError("wire_invalid", `this node cannot have sent chunk ${index}`);
    }
    // A packed image refuses to return a damaged chunk.
    const [chunk] = await read([index]).catch(() => []);
    const isRight = chunk !== undefined && matchesHash(manifest, index, chunk);
    this.#deps.onAccused(digest, index, nodeId, isRight);
    return encodeMessage({ v: 1 });
  }

  async #send(
    served: Served,
    digest: string,
    { nodeId, pack, isUrgent = false }: Taker,
    choose: () => readonly number[],
    limit: number,
  ): Promise<Sent> {
    const { limiter, onSent } = this.#deps;
    if (limit === 0) return { chunks: [], bytes: [] };
    const queue = isUrgent ? `${nodeId} urgent` : nodeId;
    if (limiter.countWaiting(queue) >= MAX_WAITING_PER_PEER) {
      throw new AppError("too_many_requests", `${nodeId} has too many requests waiting`);
    }
    const manifest = await this.#manifest(served, digest);
    const taken = limit * manifest.chunkSizeBytes;
    await limiter.take(queue, taken, isUrgent);
    let total = 0;
    try {
      const indexes = choose();
      const sent =
        pack === undefined
          ? await this.#read(served, digest, indexes)
          : { chunks: await this.#pack(manifest, digest, indexes, pack), bytes: [] };
      for (const [, length] of sent.chunks) total += length;
      onSent(digest, nodeId, total);
      return sent;
    } catch (error) {
      const isPacked = this.#deps.store.findDigest(digest)?.isPacked === true;
      if (isPacked && this.#isComplete(digest)) this.#deps.onUnreadable(digest);
      throw error;
    } finally {
      limiter.giveBack(taken - total);
    }
  }

  async #read(served: Served, digest: string, indexes: readonly number[]): Promise<Sent> {
    const read = await this.#source(digest).read(indexes);
    const packed = await Promise.all(read.map((chunk) => served.deflater.deflate(chunk)));
    return {
      chunks: packed.map(({ bytes, deflated }, i) => [
        indexes[i] as number,
        bytes.length,
        deflated,
      ]),
      bytes: packed.map(({ bytes }) => bytes),
    };
  }

  async #pack(
    manifest: ChunkManifest,
    digest: string,
    indexes: readonly number[],
    pack: Pack,
  ): Promise<ChunksResponse["chunks"]> {
    const { sizeBytes, chunkSizeBytes } = manifest;
    const attempt = async () => {
      const { path, locate } = this.#source(digest);
      const entries = locate && { entries: locate(manifest, indexes) };
      const file: ChunkFile = { path, sizeBytes, chunkSizeBytes, ...entries };
      return [...(await pack(file, indexes))];
    };
    // A completed fetch moves its file, and the collector moves chunks.
    return attempt()
      .catch(attempt)
      .catch((cause: unknown) => {
        throw new AppError("artifact_source_missing", `${digest} cannot be read`, { cause });
      });
  }
}
