/**
 * The chunk store: decides which chunks are fetched when. Those that a guest waits for come first.
 * Start lists, and the rest of images in demand, are fetched in the background.
 */
import {
  ARTIFACTS_BY_DIGEST,
  AppError,
  CHUNK_SIZE_BYTES,
  KeyedLock,
  chunkName,
  errorText,
  isInDemand,
  listDataChunks,
  planReadAhead,
  slices,
  wholeFilePath,
  manifestPath,
  type ArtifactRecord,
  type ArtifactStore,
  type ChunkCache,
  type ChunkImageStore,
  type ChunkSource,
  type ChunkStore,
  type ChunkStoreUsage,
  type PreparedImage,
  type StoredArtifact,
} from "../../../domain/index.ts";
import type { Swarm } from "../../../gossip/index.ts";
import type { Provenances } from "../artifacts/provenance.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Pins } from "../disk/pins.ts";
import type { Space } from "../disk/space.ts";
import type { Records } from "../records/records.ts";
import { OpenImages, type OpenImage } from "./open-images.ts";

/** A manifest that nothing is based on goes after this time without use. */
const UNUSED_MS = 60 * 60_000;
/** The manifest of a deleted image stays this long, because a start may not have its folder yet. */
const DELETED_MS = 10_000;
/** Work that no guest waits for fails when a step has taken this long. */
const STALLED_MS = 60_000;
/** Chunks that background work requests at a time: 4 MiB. */
const STEP_CHUNKS = 64;
const SAMPLE_CHUNKS = 256;

export type FetchReason = "demand" | "prefetch" | "background";

export interface ChunkStoreDeps extends NodeDeps<"clock" | "log"> {
  readonly cache: ChunkCache;
  readonly images: ChunkImageStore;
  /** The digests that earlier runs have prepared. */
  readonly prepared: readonly string[];
  readonly swarm: Pick<Swarm, "fetchManifest" | "openFetcher" | "reportDamage">;
  readonly store: Pick<ArtifactStore, "findDigest" | "manifest">;
  readonly records: Pick<Records, "index">;
  readonly pins: Pick<Pins, "refresh" | "whyBytes">;
  readonly space: Pick<Space, "reserve">;
  readonly provenances: Pick<Provenances, "assertValid">;
  /** Says what has become of the repair of a damaged image on this node. */
  readonly describeDamage?: (digest: string) => string | undefined;
  /** Called when a guest is about to need the disk server. */
  readonly onPrepare: () => void;
  readonly onFetched: (reason: FetchReason, bytes: number) => void;
}

/** What has happened to a prepared artifact since the daemon's start. */
interface Use {
  usedAt: number;
  /** Guests, and chunks that guests have waited for, since the last completion. */
  guests: number;
  missedChunks: number;
  isCompleting: boolean;
}

export class NodeChunkStore implements ChunkStore, ChunkSource {
  readonly dir: string;
  readonly #deps: ChunkStoreDeps;
  readonly #open: OpenImages;
  readonly #prepared = new Map<string, Use>();
  readonly #lock = new KeyedLock();
  readonly #closing = new AbortController();

  constructor(deps: ChunkStoreDeps) {
    this.#deps = deps;
    this.dir = deps.cache.dir;
    const openFetcher = (image: PreparedImage) => deps.swarm.openFetcher(image);
    this.#open = new OpenImages({ clock: deps.clock, openFetcher });
    for (const digest of deps.prepared) this.#touch(digest);
  }

  close(): void {
    this.#closing.abort(new AppError("daemon_draining", "the daemon is stopping"));
    this.#open.closeAll();
  }

  isPrepared = (digest: string): boolean => this.#prepared.has(digest);
  problem = (digest: string): string | undefined =>
    this.#deps.describeDamage?.(digest) ?? this.#open.find(digest)?.fetcher.problem();
  reclaim = (bytes: number): Promise<number> => this.#deps.cache.reclaim(bytes);

  usage(): ChunkStoreUsage {
    const { bytes, limitBytes } = this.#deps.cache;
    return { bytes, limitBytes, images: this.#prepared.size };
  }

  async prepare(artifact: ArtifactRecord, options: { signal: AbortSignal }) {
    const { artifact_id: artifactId, digest, ext4_size_bytes: sizeBytes } = artifact;
    if (digest === "") {
      throw new AppError("artifact_not_ready", `artifact ${artifactId} lacks a digest`);
    }
    if (artifact.provenance !== undefined) await this.#deps.provenances.assertValid(artifact);
    if (this.#deps.store.findDigest(digest) === undefined) this.#deps.onPrepare();
    // Waits for a removal that is under way.
    await this.#lock.run(digest, () => Promise.resolve(), options);
    const load = (signal: AbortSignal) =>
      this.#open.loadInTurn(() => this.#loadImage(digest, signal, artifact), signal);
    await this.#open.use(digest, load, options.signal, async () => this.#touch(digest));
    const path = wholeFilePath(this.dir, digest);
    return { artifactId, digest, path, sizeBytes } satisfies StoredArtifact;
  }

  /** The share of an artifact's chunks that are cached, from 0 to 1; estimated from a sample. */
  async cachedShare(digest: string): Promise<number> {
    const { images, cache } = this.#deps;
    if (!this.isPrepared(digest)) return 0;
    const { manifest } = this.#open.find(digest) ?? (await images.read(digest)) ?? {};
    if (manifest === undefined) return 0;
    const all = listDataChunks(manifest);
    const count = Math.min(all.length, SAMPLE_CHUNKS);
    const sample = Array.from({ length: count }, (_, n) => Math.floor((n * all.length) / count));
    const found = await Promise.all(sample.map((n) => cache.has(chunkName(manifest, all[n] ?? 0))));
    return count === 0 ? 1 : found.filter(Boolean).length / count;
  }

  async release(digest: string): Promise<void> {
    const use = this.#prepared.get(digest);
    if (use === undefined) return;
    const { usedAt } = use;
    await this.#deps.pins.refresh();
    if (use.usedAt === usedAt) await this.#removeUnlessNeeded(digest);
  }

  /** Removes the manifests that nothing needs, and the start lists of artifacts that are gone. */
  async sweep(): Promise<void> {
    const { images, pins, store, clock } = this.#deps;
    const isDue = (digest: string): boolean => {
      const use = this.#prepared.get(digest);
      if (use === undefined) return store.findDigest(digest) === undefined;
      return clock.monotonic() - use.usedAt >= UNUSED_MS;
    };
    const due = (await images.list()).filter(({ digest }) => isDue(digest));
    if (due.length > 0) await pins.refresh();
    for (const { digest } of due) if (isDue(digest)) await this.#removeUnlessNeeded(digest);
    await this.trimCache();
  }

  /** Removes the manifests and the cached chunks of images that no longer exist. */
  async trimCache(): Promise<void> {
    const { cache, records, pins, clock } = this.#deps;
    if (cache.bytes === 0 && this.#prepared.size === 0) return;
    const isRecorded = (digest: string) => records.index(ARTIFACTS_BY_DIGEST).count(digest) > 0;
    const isDue = (digest: string): boolean =>
      clock.monotonic() - (this.#prepared.get(digest)?.usedAt ?? Infinity) >= DELETED_MS;
    const deleted = [...this.#prepared.keys()].filter((key) => !isRecorded(key) && isDue(key));
    if (deleted.length > 0) await pins.refresh();
    for (const digest of deleted) if (isDue(digest)) await this.#removeUnlessNeeded(digest);
    const known = new Set([
      ...this.#prepared.keys(),
      ...records.index(ARTIFACTS_BY_DIGEST).listKeys(),
    ]);
    await cache.keepOnly((digest) => (digest === "" ? known.size > 0 : known.has(digest)));
  }

  async #removeUnlessNeeded(digest: string): Promise<void> {
    const { images, pins, store } = this.#deps;
    if (this.#open.isInUse(digest) || pins.whyBytes(digest) !== undefined) return;
    this.#open.close(digest);
    this.#prepared.delete(digest);
    // A node that has become a holder keeps the start lists for the other nodes.
    const isHeld = store.findDigest(digest) !== undefined;
    await this.#lock.run(digest, () =>
      isHeld ? images.removeManifest(digest) : images.remove(digest),
    );
  }

  async supply(
    digest: string,
    indexes: readonly number[],
    { signal, damaged = [] }: { signal: AbortSignal; damaged?: readonly number[] },
  ): Promise<void> {
    await this.#use(digest, signal, async (image) => {
      for (const index of damaged) await this.#dropDamaged(image, index);
      await this.#reportIfHeld(image, indexes);
      const arrived = this.#fetch(image, indexes, "demand");
      const ahead = planReadAhead(image.run, indexes).slice(0, this.#maxPrefetched());
      this.#fetch(image, ahead, "prefetch").catch(() => undefined);
      const missed = ahead.length + (await arrived);
      this.#touch(digest).missedChunks += missed;
      this.#completeIfInDemand(image);
    });
  }

  async #dropDamaged({ digest, manifest }: OpenImage, index: number): Promise<void> {
    if (!(await this.#deps.cache.dropDamaged(chunkName(manifest, index)))) return;
    this.#deps.log.warn("a damaged chunk is fetched again", { digest, chunk: index });
  }

  /** The guest gets its chunks through the cache, but a holder has to repair its own copy too. */
  async #reportIfHeld({ digest, manifest }: OpenImage, indexes: readonly number[]): Promise<void> {
    const { store, cache, swarm } = this.#deps;
    if (store.findDigest(digest)?.isPacked !== true) return;
    const found = await Promise.all(indexes.map((index) => cache.has(chunkName(manifest, index))));
    if (found.includes(false)) swarm.reportDamage(digest);
  }

  /** For a prepared image. @throws AppError fetch_failed */
  readManifest(digest: string, signal: AbortSignal) {
    return this.#step(digest, signal, async ({ manifest }) => manifest);
  }

  /** Reads verified chunks that are no holes. @throws AppError fetch_failed */
  readChunks(digest: string, indexes: readonly number[], signal: AbortSignal) {
    return this.#step(digest, signal, (image) => this.#readVerified(image, indexes));
  }

  async *readAll(digest: string, signal: AbortSignal) {
    const all = await this.#use(digest, signal, async ({ manifest }) => listDataChunks(manifest));
    for (const some of slices(all, STEP_CHUNKS)) {
      yield* await this.#step(digest, signal, (image) => this.#readVerified(image, some));
    }
  }

  async #readVerified(image: OpenImage, indexes: readonly number[]) {
    const { cache } = this.#deps;
    const found: { at: number; bytes: Uint8Array }[] = [];
    await this.#reportIfHeld(image, indexes);
    await this.#fetch(image, indexes, "background");
    const chunks = await cache.read(indexes.map((index) => chunkName(image.manifest, index)));
    for (const [n, index] of indexes.entries()) {
      let bytes = chunks[n];
      // The chunk may be damaged, or evicted by now.
      while (bytes === undefined) {
        await this.#dropDamaged(image, index);
        await this.#reportIfHeld(image, [index]);
        await this.#fetch(image, [index], "background");
        [bytes] = await cache.read([chunkName(image.manifest, index)]);
      }
      found.push({ at: index * CHUNK_SIZE_BYTES, bytes });
    }
    return found;
  }

  onGuest(digest: string): void {
    if (this.#deps.store.findDigest(digest) !== undefined) return;
    this.#touch(digest).guests++;
    this.#inBackground(digest, "the demand for an image could not be judged", async (image) =>
      this.#completeIfInDemand(image),
    );
  }

  /**
   * Fetches chunks that a guest will probably read, in their order. A guest that is faster requests
   * its chunk again, and so never waits behind the others.
   * @throws AppError fetch_failed
   */
  async prefetch(digest: string, indexes: readonly number[]): Promise<void> {
    for (const some of slices(indexes.slice(0, this.#maxPrefetched()), STEP_CHUNKS)) {
      if (!this.isPrepared(digest)) return;
      await this.#step(digest, this.#closing.signal, (image) =>
        this.#fetch(image, some, "prefetch", { isUrgent: false }),
      );
    }
  }

  /** More would push out of a small cache what guests are about to read. */
  #maxPrefetched = (): number => Math.floor(this.#deps.cache.limitBytes / CHUNK_SIZE_BYTES / 4);

  #completeIfInDemand({ digest, dataChunks }: OpenImage): void {
    const { cache, store, log } = this.#deps;
    const use = this.#touch(digest);
    if (use.isCompleting || !isInDemand(use, dataChunks, cache.limitBytes)) return;
    if (store.findDigest(digest) !== undefined) return;
    use.isCompleting = true;
    // One image at a time, which leaves the holders' bandwidth to guests.
    this.#lock
      .run("complete", () => this.#complete(digest), { signal: this.#closing.signal })
      .catch((error: unknown) => {
        if (this.#closing.signal.aborted) return;
        log.info("an image in demand was not completed", { digest, reason: errorText(error) });
      })
      .finally(() => Object.assign(use, { isCompleting: false, guests: 0, missedChunks: 0 }));
  }

  async #complete(digest: string): Promise<void> {
    const { space, log } = this.#deps;
    const { signal } = this.#closing;
    const share = await this.cachedShare(digest);
    if (!this.isPrepared(digest)) return;
    const all = await this.#use(digest, signal, async ({ manifest }) => listDataChunks(manifest));
    const reservation = await space.reserve(all.length * (1 - share) * CHUNK_SIZE_BYTES, "fetch");
    let chunks = 0;
    try {
      for (const some of slices(all, STEP_CHUNKS)) {
        if (!this.isPrepared(digest)) return;
        const got = await this.#step(digest, signal, (image) =>
          this.#fetch(image, some, "background"),
        );
        reservation.wrote(got * CHUNK_SIZE_BYTES);
        chunks += got;
      }
    } finally {
      reservation.release();
    }
    if (chunks > 0) log.info("an image in demand is cached completely", { digest, chunks });
  }

  async #fetch(
    { fetcher }: OpenImage,
    indexes: readonly number[],
    reason: FetchReason,
    options = { isUrgent: reason !== "background" },
  ) {
    const chunks = await fetcher.fetch(indexes, options);
    if (chunks > 0) this.#deps.onFetched(reason, chunks * CHUNK_SIZE_BYTES);
    return chunks;
  }

  #use<T>(digest: string, signal: AbortSignal, work: (image: OpenImage) => Promise<T>): Promise<T> {
    this.#closing.signal.throwIfAborted();
    return this.#open.use(digest, (own) => this.#loadImage(digest, own), signal, work);
  }

  /** Like `#use`, with a time limit. @throws AppError fetch_failed */
  async #step<T>(digest: string, signal: AbortSignal, work: (image: OpenImage) => Promise<T>) {
    signal.throwIfAborted();
    const step = new AbortController();
    const onAbort = () => step.abort(signal.reason);
    signal.addEventListener("abort", onAbort, { once: true });
    const timer = this.#deps.clock.after(STALLED_MS, () => {
      const why = this.problem(digest) ?? "its holders are too slow";
      step.abort(new AppError("fetch_failed", `chunks of ${digest} do not arrive: ${why}`));
    });
    try {
      return await this.#use(digest, step.signal, work);
    } finally {
      timer.cancel();
      signal.removeEventListener("abort", onAbort);
    }
  }

  #inBackground(digest: string, failure: string, work: (image: OpenImage) => Promise<void>): void {
    this.#step(digest, this.#closing.signal, work).catch((error: unknown) => {
      this.#deps.log.debug(failure, { digest, reason: errorText(error) });
    });
  }

  /** Reads the manifest, or fetches it if it is missing or damaged. */
  async #loadImage(digest: string, signal: AbortSignal, wanted?: ArtifactRecord) {
    const { images, records, store, swarm } = this.#deps;
    const stored = await images.read(digest);
    if (stored !== undefined) return stored;
    if (this.#deps.prepared.includes(digest) && this.isPrepared(digest)) {
      this.#deps.log.warn("a damaged manifest is fetched again", {
        path: manifestPath(this.dir, digest),
      });
    }
    const artifact = wanted ?? records.index(ARTIFACTS_BY_DIGEST).findAfter(digest)?.value;
    if (artifact === undefined) {
      throw new AppError("artifact_not_found", `no artifact has the digest ${digest}`);
    }
    const manifest = await store
      .manifest(digest)
      .catch(() => swarm.fetchManifest(artifact, signal));
    const image = { artifactId: artifact.artifact_id, digest, manifest };
    await images.write(image);
    return image;
  }

  #touch(digest: string): Use {
    const use = this.#prepared.get(digest) ?? {
      usedAt: 0,
      guests: 0,
      missedChunks: 0,
      isCompleting: false,
    };
    use.usedAt = this.#deps.clock.monotonic();
    this.#prepared.set(digest, use);
    return use;
  }
}
