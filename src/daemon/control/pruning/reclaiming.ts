/** Decides in which order this node frees space: on a shortage, for `gc`, and for pruning. */
import type { ChunkStore, DriverBases, ReclaimableSpace } from "../../../domain/index.ts";
import type { Cleanup } from "../artifacts/cleanup.ts";
import type { Evictions } from "../artifacts/eviction.ts";
import { dropSpareCopies, type SpareCopyDeps } from "../artifacts/spare-copies.ts";
import { dropReleasedParents, trimCachedParents } from "../builds/cached-parents.ts";
import type { StepCache } from "../builds/step-cache.ts";
import type { ContentCollector } from "../content/collector.ts";
import type { Merges } from "../content/merges.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Orphans } from "../disk/orphans.ts";
import type { Pins } from "../disk/pins.ts";
import type { ReplicasWorker } from "../replicas/replicas.ts";

export interface ReclaimDeps
  extends
    NodeDeps<"nodeId" | "log" | "catalog" | "records" | "store" | "catchUp" | "dataDir">,
    Pick<SpareCopyDeps, "onDemand"> {
  readonly cleanup: Cleanup;
  readonly cache: StepCache;
  readonly pins: Pick<Pins, "refresh">;
  readonly orphans: Pick<Orphans, "find" | "sweep">;
  readonly collector: Pick<ContentCollector, "collect">;
  readonly replicas: Pick<ReplicasWorker, "dropIdle">;
  readonly chunks: Pick<ChunkStore, "reclaim">;
  readonly bases: Pick<DriverBases, "collect"> | undefined;
  /** Undefined if the driver has no layers. */
  readonly merges: Pick<Merges, "freeAll"> | undefined;
  readonly trimChunkCache: () => Promise<unknown>;
  /** Resolves when the folder's file system shows the space of deleted files as free. */
  readonly commitDeletions: (dir: string) => Promise<unknown>;
}

/** @returns the freed bytes */
export async function reclaimCaches(deps: ReclaimDeps, bytes: number): Promise<number> {
  const { replicas, collector, cache, pins, chunks } = deps;
  await replicas.dropIdle();
  // The collector's own queue reports a failure.
  const collect = () => collector.collect({ isUrgent: true }).catch(() => 0);
  const collected = await collect();
  const cached = await cache.reclaim(bytes - collected);
  const freed = collected + cached;
  // The root filesystems below the cached results can now be removed too.
  if (cached > 0) await Promise.all([pins.refresh(), collect()]);
  return freed + (await chunks.reclaim(bytes - freed));
}

export async function trimBuildCache(deps: ReclaimDeps): Promise<void> {
  if (await trimCachedParents(deps)) await deps.pins.refresh();
}

async function dropReleased(deps: ReclaimDeps): Promise<void> {
  const { cache, pins, cleanup } = deps;
  if (cache.listParents().length === 0) return;
  // The node that got the request has just released the artifacts.
  await deps.catchUp();
  const artifactIds = await dropReleasedParents(deps);
  if (artifactIds.length > 0) await pins.refresh();
  // Background passes repeat a removal that fails.
  for (const id of artifactIds) await cleanup.release(id).catch(() => undefined);
}

async function sweepAll(deps: ReclaimDeps) {
  const orphans = await deps.orphans.sweep();
  const trimmed_bytes = (await deps.merges?.freeAll()) ?? 0;
  await dropReleased(deps);
  await trimBuildCache(deps);
  await dropSpareCopies(deps);
  await deps.bases?.collect({ isUrgent: true });
  await deps.collector.collect({ isUrgent: true });
  await deps.trimChunkCache();
  // The collector's own queue reports a failure.
  await deps.store.packed?.collect({ isThorough: true }).catch(() => 0);
  await deps.commitDeletions(deps.dataDir);
  return { orphans, trimmed_bytes };
}

interface GcDeps {
  readonly reclaiming: ReclaimDeps;
  readonly evictions: Pick<Evictions, "due">;
  readonly findUnusable: () => NonNullable<ReclaimableSpace["unusable"]>;
  readonly removeByName: (name: string) => Promise<Pick<ReclaimableSpace, "orphans">>;
}

/** Implements `LocalDisk.reclaimable`. */
export async function collectGarbage(
  deps: GcDeps,
  sweep: boolean,
  name?: string,
): Promise<ReclaimableSpace> {
  if (name !== undefined) return { ...(await deps.removeByName(name)), evictions: [] };
  const found = sweep
    ? await sweepAll(deps.reclaiming)
    : { orphans: await deps.reclaiming.orphans.find(), trimmed_bytes: 0 };
  return { ...found, unusable: deps.findUnusable(), evictions: [...deps.evictions.due()] };
}

/** Removes the bases, layers and chunks that a pruning has left unused in these folders. */
export async function collectPrunedFiles(
  deps: ReclaimDeps,
  dirs: readonly string[],
): Promise<void> {
  await deps.orphans.sweep();
  await deps.bases?.collect({ isUrgent: true });
  await deps.collector.collect();
  await deps.trimChunkCache();
  await deps.store.packed?.collect({ isThorough: true, keepsUnfinished: true });
  for (const dir of dirs) await deps.commitDeletions(dir);
}
