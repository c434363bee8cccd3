/** Decides when the chunks of deleted images are collected. */
import type { PackedArtifacts } from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { RETRY, type WorkQueue } from "../../../system/work/work-queue.ts";

/** Groups the changes of several pulls or deletions. */
const SETTLE_MS = 2_000;
/** A collection reads all manifests, so a node with thousands of images collects less often. */
const PAUSE_PER_RUN_MS = 20;
/** For changes without an event, such as the removal of an orphan. */
const RESYNC_MS = 60 * 60_000;

export interface PackCollectionDeps extends NodeDeps<"queues" | "clock" | "catalog"> {
  readonly packed: Pick<PackedArtifacts, "collect" | "onChange">;
  /** Evicts the cached chunks of images that no longer exist. */
  readonly trimCache: () => Promise<void>;
}

export function startPackCollection(deps: PackCollectionDeps): WorkQueue {
  const { packed, clock, catalog } = deps;
  let pauseMs = SETTLE_MS;
  let previousRunMs = 0;
  const plan = () => queue.addAfter(pauseMs);
  const queue: WorkQueue = deps.queues.start({
    name: "chunk-collection",
    resyncMs: RESYNC_MS,
    retry: RETRY.transfer,
    watch: () => [
      packed.onChange(plan),
      catalog.subscribe(({ kind, value }) => kind === "artifact" && !value && plan()),
    ],
    list: () => [""],
    async run(_key, signal) {
      const began = clock.monotonic();
      await deps.trimCache();
      const freed = await packed.collect({ signal });
      // Copying is no part of the usual cost.
      if (freed > 0) return;
      // A single long run has usually waited for another collection, such as that of `gc`.
      const runMs = clock.monotonic() - began;
      pauseMs = Math.max(SETTLE_MS, Math.min(runMs, previousRunMs) * PAUSE_PER_RUN_MS);
      previousRunMs = runMs;
    },
  });
  return queue;
}
