/** Decides when this node lists the bucket, uploads, fetches lost snapshots and collects. */
import {
  candidateOrder,
  errorText,
  type BucketFact,
  type Catalog,
  type Clock,
  type Log,
  type NodeFact,
} from "../../../domain/index.ts";
import type { Nodes } from "../records/nodes.ts";
import type { BucketFiles } from "./bucket-files.ts";
import type { Collector } from "./collector.ts";
import type { EncryptedBucket } from "./encrypted-bucket.ts";
import type { Entries } from "./entries.ts";
import type { LostSnapshots } from "./lost-snapshots.ts";
import type { Uploads } from "./uploads.ts";

const TICK_MS = 1_000;
/** Listings cost money, so an idle node makes few. */
const LIST_MS = { idle: 5 * 60_000, afterMiss: 10_000, afterFailure: 5_000 } as const;
/** Longest time between two passes over the records. */
const PASS_MS = 30_000;
const MAX_COLLECT_MS = 5 * 60_000;
const WATCHED = new Set(["template", "artifact", "holding", "replica"]);
const MAX_TEXT = 500;

export interface BucketWorkerDeps {
  readonly catalog: Pick<Catalog, "subscribe">;
  readonly nodes: Pick<Nodes, "self" | "onChange">;
  readonly bucket: EncryptedBucket;
  readonly files: BucketFiles;
  readonly entries: Entries;
  readonly uploads: Uploads;
  readonly lostSnapshots: LostSnapshots;
  readonly collector: Collector;
  readonly listUsers: () => readonly NodeFact[];
  /** False while other nodes may know records that this node lacks. */
  readonly isInTouch: () => boolean;
  readonly graceMs: number;
  readonly signal: AbortSignal;
  readonly clock: Clock;
  readonly log: Log;
}

export class BucketWorker {
  readonly #deps: BucketWorkerDeps;
  #listedAt = -Infinity;
  #listAfterMs: number = LIST_MS.idle;
  #passedAt = -Infinity;
  #collectedAt = -Infinity;
  #collecting: Promise<void> | undefined;
  #passError: string | undefined;
  #collectionError: string | undefined;

  constructor(deps: BucketWorkerDeps) {
    this.#deps = deps;
  }

  fact(): BucketFact {
    const { bucket, uploads } = this.#deps;
    const error = this.#passError ?? uploads.error ?? this.#collectionError;
    return {
      key_id: bucket.key?.id ?? "",
      pending_count: uploads.pendingCount,
      ...(bucket.problem !== undefined && { problem: bucket.problem.slice(0, MAX_TEXT) }),
      ...(error !== undefined && { error: error.slice(0, MAX_TEXT) }),
    };
  }

  /** Resolves when the signal has aborted and all work has ended. */
  async run(): Promise<void> {
    const { catalog, nodes, files, uploads, clock, signal } = this.#deps;
    files.onMiss = () => (this.#listAfterMs = Math.min(this.#listAfterMs, LIST_MS.afterMiss));
    const unsubscribe = [
      catalog.subscribe(({ kind }) => {
        if (WATCHED.has(kind)) this.#passedAt = -Infinity;
      }),
      // What a lost node has uploaded last is about to be needed.
      nodes.onChange(() => (this.#listAfterMs = 0)),
    ];
    while (!signal.aborted) {
      await this.#tick().catch((error: unknown) => {
        // The bucket reports its own problem.
        this.#passError = this.#deps.bucket.isUp ? errorText(error) : undefined;
      });
      await clock.sleep(TICK_MS, { signal }).catch(() => undefined);
    }
    for (const stop of unsubscribe) stop();
    await Promise.all([uploads.idle(), this.#collecting]);
  }

  async #tick(): Promise<void> {
    const { bucket, entries, uploads, lostSnapshots, isInTouch, clock } = this.#deps;
    const now = clock.monotonic();
    if (now - this.#listedAt >= (bucket.isUp ? this.#listAfterMs : LIST_MS.afterFailure)) {
      this.#listedAt = now;
      this.#listAfterMs = LIST_MS.idle;
      await entries.refresh().catch((error: unknown) => {
        // Another request may succeed before the next listing.
        this.#listAfterMs = LIST_MS.afterFailure;
        throw error;
      });
      this.#passedAt = -Infinity;
    }
    if (!bucket.isUp) return;
    if (now - this.#passedAt >= PASS_MS || uploads.error !== undefined) {
      this.#passedAt = now;
      await uploads.pass();
      if (isInTouch()) await lostSnapshots.pass();
      this.#passError = undefined;
    }
    this.#collectIfDue(now);
  }

  #collectIfDue(now: number): void {
    const { nodes, listUsers, isInTouch, collector, graceMs, signal, log } = this.#deps;
    if (this.#collecting !== undefined) return;
    if (now - this.#collectedAt < Math.min(graceMs, MAX_COLLECT_MS)) return;
    this.#collectedAt = now;
    const users = listUsers().map(({ node_id }) => node_id);
    if (candidateOrder("bucket", users)[0] !== nodes.self || !isInTouch()) {
      this.#collectionError = undefined;
      return;
    }
    this.#collecting = collector
      .pass()
      .then(() => (this.#collectionError = undefined))
      .catch((error: unknown) => {
        if (signal.aborted) return;
        this.#collectionError = `unused data is not collected: ${errorText(error)}`;
        log.warn("the bucket could not be collected", { reason: errorText(error) });
      })
      .finally(() => {
        this.#collecting = undefined;
        this.#passedAt = -Infinity;
      });
  }
}
