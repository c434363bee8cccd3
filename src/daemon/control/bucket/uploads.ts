/** Uploads what the bucket lacks. Of an item's holders, the first that can use the bucket does. */
import {
  SCANNED_PER_TURN,
  candidateOrder,
  slicesInTurns,
  type NodeFact,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { RETRY, type WorkQueue } from "../../../system/work/work-queue.ts";
import type { Entries } from "./entries.ts";
import { itemKey, type BucketItem, type ItemSource } from "./items.ts";

/** Period in which an upload checks whether the bucket is up again. */
const DOWN_MS = 1_000;

export interface UploadsDeps extends NodeDeps<"clock" | "log" | "queues"> {
  readonly self: string;
  readonly sources: readonly ItemSource[];
  readonly entries: Pick<Entries, "isStored">;
  /** Nodes that are up and can use the bucket. */
  readonly listUsers: () => readonly NodeFact[];
  readonly bucket: { readonly isUp: boolean };
}

export class Uploads {
  readonly #deps: UploadsDeps;
  readonly queue: WorkQueue;
  /** This node's share, by `itemKey`. */
  readonly #pending = new Map<string, BucketItem>();

  constructor(deps: UploadsDeps) {
    this.#deps = deps;
    this.queue = deps.queues.create({
      name: "bucket-uploads",
      // A small snapshot need not wait for a large image.
      concurrency: 2,
      findProject: (key) => this.#pending.get(key)?.project,
      retry: RETRY.transfer,
      list: () => [...this.#pending.keys()],
      isDue: (key) => this.#pending.has(key),
      run: (key, signal) => this.#upload(key, signal),
    });
  }

  get pendingCount(): number {
    return this.#pending.size;
  }

  /** The error of any upload that has yet to succeed. */
  get error(): string | undefined {
    return this.#describeFailure(this.queue.status().failures[0]?.key);
  }

  /** Queues this node's uploads, and does not wait for them. */
  async pass(): Promise<void> {
    const own = await this.#listLacking((uploader) => uploader === this.#deps.self);
    this.#pending.clear();
    for (const { item } of own) if (item.upload) this.#pending.set(itemKey(item), item);
    this.queue.addAll();
  }

  /** Lists what the bucket lacks in the whole cluster, each with the reason. */
  async explain(): Promise<{ total: number; lacking: { item: BucketItem; reason: string }[] }> {
    let total = 0;
    const found = await this.#listLacking(() => ++total > 0);
    const lacking = found.map(({ item, uploader }) => {
      const error = this.#describeFailure(itemKey(item));
      const reason =
        uploader === undefined
          ? "no node that is up and can use the bucket has it"
          : (error ?? `waits for its upload by ${uploader}`);
      return { item, reason };
    });
    return { total, lacking };
  }

  async #listLacking(isWanted: (uploader: string | undefined) => boolean) {
    const { sources, entries, listUsers, clock } = this.#deps;
    const users = new Set(listUsers().map(({ node_id }) => node_id));
    const all = sources.flatMap((source) => source.list());
    const lacking: { item: BucketItem; uploader: string | undefined }[] = [];
    for await (const some of slicesInTurns(clock, all, SCANNED_PER_TURN)) {
      for (const item of some) {
        const able = item.holders().filter((nodeId) => users.has(nodeId));
        const [uploader] = candidateOrder(item.subject, able);
        if (!isWanted(uploader) || (await entries.isStored(item, item.digests))) continue;
        lacking.push({ item, uploader });
      }
    }
    return lacking;
  }

  #describeFailure(key = ""): string | undefined {
    const [item, error] = [this.#pending.get(key), this.queue.lastError(key)];
    return item && error && `the upload of ${item.id} has failed: ${error}`;
  }

  async #upload(key: string, signal: AbortSignal): Promise<void> {
    const { bucket, clock, log } = this.#deps;
    // Attempts during an outage would only lengthen the pauses after it.
    while (!bucket.isUp) await clock.sleep(DOWN_MS, { signal });
    const item = this.#pending.get(key);
    if (item === undefined) return;
    await item.upload?.(signal);
    this.#pending.delete(key);
    log.info("an upload to the bucket is complete", { kind: item.kind, id: item.id });
  }
}
