/** Decides when this node lists the bucket, uploads, fetches lost snapshots and collects. */
import { candidateOrder, type BucketFact, type NodeFact } from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { RESYNC_MS, RETRY, type WorkQueue } from "../../../system/work/work-queue.ts";
import { stopAll } from "../../../system/work/work-queues.ts";
import type { BucketFiles } from "./bucket-files.ts";
import type { Collector } from "./collector.ts";
import type { EncryptedBucket } from "./encrypted-bucket.ts";
import type { Entries } from "./entries.ts";
import type { LostSnapshots } from "./lost-snapshots.ts";
import type { Uploads } from "./uploads.ts";

const TICK_MS = 1_000;
/** Listings cost money, so an idle node makes few. */
const LIST_MS = { idle: 5 * 60_000, afterMiss: 10_000, afterFailure: 5_000 } as const;
const MAX_COLLECT_MS = 5 * 60_000;
const WATCHED = new Set(["template", "artifact", "holding", "replica"]);
const MAX_TEXT = 500;

export interface BucketWorkerDeps extends NodeDeps<"clock" | "queues" | "catalog" | "nodes"> {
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
}

export function createBucketWorker(deps: BucketWorkerDeps) {
  const { catalog, nodes, bucket, files, entries, uploads, isInTouch, queues, clock } = deps;
  let listedAt: number | undefined;
  let listAfterMs = LIST_MS.idle;
  const listing: WorkQueue = queues.create({
    name: "bucket-listing",
    resyncMs: TICK_MS,
    retry: { firstMs: LIST_MS.afterFailure, maxMs: LIST_MS.afterFailure },
    watch: () => [
      files.onMiss(() => (listAfterMs = Math.min(listAfterMs, LIST_MS.afterMiss))),
      // What a lost node has uploaded last is about to be needed.
      nodes.onChange(() => (listAfterMs = 0)),
    ],
    list: () => [""],
    isDue: () =>
      listedAt === undefined ||
      listing.lastError() !== undefined ||
      clock.monotonic() - listedAt >= (bucket.isUp ? listAfterMs : LIST_MS.afterFailure),
    async run() {
      listAfterMs = LIST_MS.idle;
      await entries.refresh();
      const isFirst = listedAt === undefined;
      listedAt = clock.monotonic();
      scan.hurry();
      if (isFirst) collection.add();
    },
  });
  const isListed = () => bucket.isUp && listedAt !== undefined;
  const scan: WorkQueue = queues.create({
    name: "bucket-scan",
    settleMs: TICK_MS,
    resyncMs: RESYNC_MS,
    retry: RETRY.bulk,
    watch: () => [catalog.subscribe(({ kind }) => WATCHED.has(kind) && scan.add())],
    list: () => [""],
    isDue: isListed,
    async run() {
      await uploads.pass();
      if (isInTouch()) await deps.lostSnapshots.pass();
    },
  });
  const collectMs = Math.max(TICK_MS, Math.min(deps.graceMs, MAX_COLLECT_MS));
  const collection = queues.create({
    name: "bucket-collection",
    resyncMs: collectMs,
    retry: { firstMs: collectMs, maxMs: collectMs },
    list: () => [""],
    isDue() {
      const users = deps.listUsers().map(({ node_id }) => node_id);
      return candidateOrder("bucket", users)[0] === nodes.self && isInTouch();
    },
    run: () => (isListed() ? deps.collector.pass().finally(() => scan.add()) : undefined),
  });
  const all = [uploads.queue, scan, collection, listing];
  return {
    start: () => all.forEach((queue) => queue.start()),
    stop: () => stopAll(all),
    fact(): BucketFact {
      // A bucket that is down reports its own problem.
      const ofPass = bucket.isUp ? (listing.lastError() ?? scan.lastError()) : undefined;
      const uncollected = collection.lastError();
      const error =
        ofPass ?? uploads.error ?? (uncollected && `unused data is not collected: ${uncollected}`);
      return {
        key_id: bucket.key?.id ?? "",
        pending_count: uploads.pendingCount,
        ...(bucket.problem !== undefined && { problem: bucket.problem.slice(0, MAX_TEXT) }),
        ...(error !== undefined && { error: error.slice(0, MAX_TEXT) }),
      };
    },
  };
}
