/** Uploads what the bucket lacks. Of an item's holders, the first that can use the bucket does. */
import PQueue from "p-queue";
import {
  SCANNED_PER_TURN,
  backoffMs,
  candidateOrder,
  errorText,
  slicesInTurns,
  type Clock,
  type Log,
  type NodeFact,
} from "../../../domain/index.ts";
import type { Entries } from "./entries.ts";
import { itemKey, type BucketItem, type ItemSource } from "./items.ts";

/** A small snapshot need not wait for a large image. */
const AT_ONCE = 2;
const RETRY = { firstMs: 2_000, maxMs: 10 * 60_000 };

export interface UploadsDeps {
  readonly self: string;
  readonly sources: readonly ItemSource[];
  readonly entries: Pick<Entries, "isStored">;
  /** Nodes that are up and can use the bucket. */
  readonly listUsers: () => readonly NodeFact[];
  readonly signal: AbortSignal;
  readonly clock: Clock;
  readonly log: Log;
}

interface Pending {
  isQueued: boolean;
  failures: number;
  notBefore: number;
  error?: string;
}

export class Uploads {
  readonly #deps: UploadsDeps;
  readonly #queue = new PQueue({ concurrency: AT_ONCE });
  /** This node's share, by `itemKey`. */
  readonly #pending = new Map<string, Pending>();

  constructor(deps: UploadsDeps) {
    this.#deps = deps;
  }

  get pendingCount(): number {
    return this.#pending.size;
  }

  /** The error of any upload that has yet to succeed. */
  get error(): string | undefined {
    return [...this.#pending.values()].find(({ error }) => error !== undefined)?.error;
  }

  idle = (): Promise<void> => this.#queue.onIdle();

  /** Queues this node's uploads, and does not wait for them. */
  async pass(): Promise<void> {
    const { self, clock } = this.#deps;
    const own = new Set<string>();
    for (const { item } of await this.#listLacking((uploader) => uploader === self)) {
      if (item.upload === undefined) continue;
      const key = itemKey(item);
      const pending = this.#pending.get(key) ?? { isQueued: false, failures: 0, notBefore: 0 };
      own.add(key);
      this.#pending.set(key, pending);
      if (pending.isQueued || clock.monotonic() < pending.notBefore) continue;
      pending.isQueued = true;
      void this.#queue.add(() => this.#upload(item, pending));
    }
    for (const key of this.#pending.keys()) if (!own.has(key)) this.#pending.delete(key);
  }

  /** Lists what the bucket lacks in the whole cluster, each with the reason. */
  async explain(): Promise<{ total: number; lacking: { item: BucketItem; reason: string }[] }> {
    let total = 0;
    const found = await this.#listLacking(() => ++total > 0);
    const lacking = found.map(({ item, uploader }) => {
      const error = this.#pending.get(itemKey(item))?.error;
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

  async #upload(item: BucketItem, pending: Pending): Promise<void> {
    const { signal, clock, log } = this.#deps;
    const { kind, id } = item;
    // The item may have been deleted while it was queued.
    if (signal.aborted || this.#pending.get(itemKey(item)) !== pending) return;
    try {
      await item.upload?.(signal);
      this.#pending.delete(itemKey(item));
      log.info("an upload to the bucket is complete", { kind, id });
    } catch (error) {
      if (signal.aborted) return;
      const reason = errorText(error);
      pending.error = `the upload of ${id} has failed: ${reason}`;
      pending.notBefore = clock.monotonic() + backoffMs(RETRY, ++pending.failures);
      log.warn("an upload to the bucket has failed, and is repeated", { kind, id, reason });
    } finally {
      pending.isQueued = false;
    }
  }
}
