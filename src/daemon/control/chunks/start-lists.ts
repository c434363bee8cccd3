/**
 * Learns which chunks the starts of an image read, and prefetches them on nodes that lack the
 * image. Each project has its own list, so that no guest can observe or change that of another
 * project. A list is only a hint: no start waits for a list, or fails without it.
 */
import { basename } from "node:path";
import { LRUCache } from "lru-cache";
import {
  addStart,
  errorText,
  mergeStartLists,
  untilAborted,
  type ArtifactStore,
  type ChunkImageStore,
  type StartList,
  type StartListKey,
  type StartReads,
} from "../../../domain/index.ts";
import type { Swarm } from "../../../gossip/index.ts";
import { NOT_YET, RETRY, type WorkQueue } from "../../../system/work/work-queue.ts";
import { stopAll } from "../../../system/work/work-queues.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Records } from "../records/records.ts";
import type { NodeChunkStore } from "./chunk-store.ts";

/** A list is requested, and checked against the cache, at most this often. */
const PREFETCH_MS = 10_000;
/** A start sends an unchanged list again after this time, for holders that are new or were away. */
const REPUBLISH_MS = 10 * 60_000;
/** The least time between two writes of a list to the bucket, whose requests cost money. */
const BUCKET_WRITE_MS = 30_000;
/** The number of starts, and of lists, that are remembered. */
const MAX_REMEMBERED = 4_096;
/** A silent holder must not delay the lists of other images. */
const PARALLEL_PUBLICATIONS = 4;

export interface StartListDeps extends NodeDeps<"clock" | "log" | "queues"> {
  readonly images: Pick<ChunkImageStore, "readStartList" | "updateStartList">;
  readonly chunks: Pick<NodeChunkStore, "isPrepared" | "prefetch">;
  readonly swarm: Pick<Swarm, "startLists">;
  readonly store: Pick<ArtifactStore, "findDigest">;
  readonly records: Pick<Records, "get">;
  /** Absent without a bucket. */
  readonly bucketLists?:
    | {
        read(key: StartListKey): Promise<StartList | undefined>;
        write(key: StartListKey, list: StartList): Promise<void>;
      }
    | undefined;
}

interface ListState extends StartListKey {
  readonly id: string;
  readonly artifactId: string;
  prefetchedAt: number;
  publishedAt: number;
  uploadedAt: number;
}

export class StartLists {
  readonly #deps: StartListDeps;
  readonly #lists = new LRUCache<string, ListState>({ max: MAX_REMEMBERED });
  /** The id of each start's list, by the name of the guest's folder. */
  readonly #starts = new LRUCache<string, string>({ max: MAX_REMEMBERED });
  readonly #publications: WorkQueue;
  readonly #uploads: WorkQueue;

  constructor(deps: StartListDeps) {
    this.#deps = deps;
    this.#publications = deps.queues.start({
      name: "start-lists",
      concurrency: PARALLEL_PUBLICATIONS,
      run: (id) => this.#publish(id),
    });
    this.#uploads = deps.queues.start({
      name: "start-list-uploads",
      retry: RETRY.transfer,
      run: (id, signal) => this.#upload(id, signal),
    });
  }

  stop = (): Promise<void> => stopAll([this.#publications, this.#uploads]);

  /**
   * Prefetches for a guest that is about to start, and lets its reads enter the project's list.
   * @param dir the folder that the driver gets for the sandbox or the snapshot
   */
  expectStart(templateId: string, project: string | undefined, dir: string): void {
    const state = this.#findState(templateId, project);
    if (state === undefined) return;
    this.#starts.set(basename(dir), state.id);
    this.prefetch(templateId, project);
  }

  /** Does nothing unless the image is prepared, and this node is no holder. */
  prefetch(templateId: string, project: string | undefined): void {
    const { images, chunks, store, clock } = this.#deps;
    const state = this.#findState(templateId, project);
    if (state === undefined) return;
    const { digest } = state;
    if (!chunks.isPrepared(digest) || store.findDigest(digest) !== undefined) return;
    if (clock.monotonic() - state.prefetchedAt < PREFETCH_MS) return;
    state.prefetchedAt = clock.monotonic();
    // The node's own copy needs no round trip, but other nodes may have learned more since.
    for (const reading of [images.readStartList(state), this.#fetchList(state)]) {
      reading
        .then((list) => list && chunks.prefetch(digest, list))
        .catch(this.#logFailure("the chunks of a start were not prefetched", state));
    }
  }

  /** Never rejects. Ignores a guest that `expectStart` has not announced, such as a fork. */
  async record({ digest, folder, indexes }: StartReads): Promise<void> {
    const { clock } = this.#deps;
    const state = this.#lists.get(this.#starts.get(folder) ?? "");
    if (state?.digest !== digest) return;
    const hasChanged = await this.#update(state, (list) => addStart(indexes, list));
    if (hasChanged || clock.monotonic() - state.publishedAt >= REPUBLISH_MS)
      this.#publications.add(state.id);
  }

  async #fetchList(state: ListState): Promise<StartList | undefined> {
    const { swarm, bucketLists } = this.#deps;
    const list =
      (await swarm.startLists.fetch(state.artifactId, state)) ?? (await bucketLists?.read(state));
    if (list !== undefined) void this.#update(state, (own) => mergeStartLists(list, own));
    return list;
  }

  /** @returns whether this node's copy has changed */
  async #update(key: StartListKey, change: (list?: StartList) => StartList): Promise<boolean> {
    const onFailure = this.#logFailure("a start list could not be kept", key);
    return (await this.#deps.images.updateStartList(key, change).catch(onFailure)) === true;
  }

  async #publish(id: string): Promise<void> {
    const { images, swarm, bucketLists, clock } = this.#deps;
    const state = this.#lists.get(id);
    const list = state && (await images.readStartList(state));
    if (state === undefined || list === undefined) return;
    const now = (state.publishedAt = clock.monotonic());
    if (bucketLists !== undefined)
      this.#uploads.addAfter(Math.max(0, state.uploadedAt + BUCKET_WRITE_MS - now), id);
    const theirs = await swarm.startLists.publish(state.artifactId, state, list);
    // A new holder would otherwise give out only what its own guests have read.
    await this.#update(state, (own = list) => mergeStartLists(own, theirs.flat()));
  }

  async #upload(id: string, signal: AbortSignal) {
    const { images, bucketLists, clock } = this.#deps;
    const state = this.#lists.get(id);
    const list = state && (await images.readStartList(state));
    if (state === undefined || list === undefined || bucketLists === undefined) return undefined;
    state.uploadedAt = clock.monotonic();
    // The bucket reports its own failures.
    return untilAborted(bucketLists.write(state, list), signal).catch(() => NOT_YET);
  }

  /** Undefined unless the image of the template or snapshot is read on demand. */
  #findState(templateId: string, project = ""): ListState | undefined {
    const { records, chunks } = this.#deps;
    const { artifact_id: artifactId = "", on_demand } = records.get("template", templateId) ?? {};
    const digest = records.get("artifact", artifactId)?.digest;
    if (digest === undefined || (on_demand !== true && !chunks.isPrepared(digest)))
      return undefined;
    const id = `${digest} ${project}`;
    const state = this.#lists.get(id) ?? {
      id,
      artifactId,
      digest,
      project,
      prefetchedAt: -Infinity,
      publishedAt: -Infinity,
      uploadedAt: -Infinity,
    };
    this.#lists.set(id, state);
    return state;
  }

  #logFailure(message: string, { digest }: StartListKey) {
    return (error: unknown): void =>
      this.#deps.log.debug(message, { digest, reason: errorText(error) });
  }
}
