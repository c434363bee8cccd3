/** The part of the composition root that keeps the disk from filling up. */
import { isDiskFull } from "../../domain/index.ts";
import { commitDeletions } from "../../system/file-systems.ts";
import { createEvictions, type Evictions } from "../control/artifacts/eviction.ts";
import { ImageDrops } from "../control/artifacts/image-drops.ts";
import { dropSpareCopies } from "../control/artifacts/spare-copies.ts";
import { dropReleasedParents, trimCachedParents } from "../control/builds/cached-parents.ts";
import { createFileSystemReader } from "../control/disk/file-systems.ts";
import { DiskGuard } from "../control/disk/guard.ts";
import { createOrphans, type Orphans } from "../control/disk/orphans.ts";
import { createRemoval, findUnusable } from "../control/disk/unusable.ts";
import { createDataLayout } from "../control/disk/data-layout.ts";
import { RESYNC_MS, type WorkQueue } from "../work/work-queue.ts";
import { forModule } from "./deps.ts";
import type { State } from "./state.ts";
import type { Work } from "./builds.ts";
import type { Runtime } from "./runtime.ts";

export function createDisk(
  state: State,
  { replicas, transfers: { collector } }: Pick<Runtime, "replicas" | "transfers">,
  { cleanup, stepCache, origins, files }: Pick<Work, "cleanup" | "stepCache" | "origins" | "files">,
): { readonly orphans: Orphans; readonly evictions: Evictions; trimBuildCache(): Promise<void> } {
  const { config, metrics, meter, pins, mounts } = state;
  const known = createDataLayout({
    ...state,
    isWorking: (templateId) => replicas.isWorking(templateId),
  });
  // The evictions that are reported with the orphans depend on the same reasons.
  const isShort = () => {
    const storage = meter.latest();
    return storage !== undefined && isDiskFull(storage);
  };
  const orphans = createOrphans({
    ...forModule(state, "orphans"),
    workDir: state.dirs.work,
    layout: known.layout,
    prepare: (withReasons) => known.prepare(withReasons || isShort()),
    graceMs: config.orphan_grace_ms,
    onSwept: (folder, bytes) => metrics.orphanSwept(folder, bytes),
    assertRemovable: () => mounts.assertSame(),
  });
  const evictions = createEvictions({
    ...forModule(state, "eviction"),
    cleanup,
    orphans,
    drops:
      config.drop_unused_images === "on"
        ? new ImageDrops({ ...forModule(state, "eviction"), origins, files, replicas })
        : undefined,
    async reclaimCache(bytes) {
      await replicas.dropIdle();
      // The collector's own queue reports a failure.
      const collect = () => collector.collect({ isUrgent: true }).catch(() => 0);
      const collected = await collect();
      const cached = (await stepCache?.reclaim(bytes - collected)) ?? 0;
      const freed = collected + cached;
      // The root filesystems below the cached results can now be removed too.
      if (cached > 0) await Promise.all([pins.refresh(), collect()]);
      return freed + (await state.chunks.reclaim(bytes - freed));
    },
    onEvicted: (kind, bytes) => metrics.evicted(kind, bytes),
  });
  state.space.onShort(
    (bytes) => evictions.reclaim(bytes),
    () => evictions.expectedBytes(),
  );
  const cached = stepCache && { ...state, cleanup, cache: stepCache };
  const trimBuildCache = async () => {
    if (cached !== undefined && (await trimCachedParents(cached))) await pins.refresh();
  };
  const dropReleased = async () => {
    if (cached === undefined || cached.cache.listParents().length === 0) return;
    // The node that got the request has just released the artifacts.
    await state.catchUp();
    const artifactIds = await dropReleasedParents(cached);
    if (artifactIds.length > 0) await pins.refresh();
    // Background passes repeat a removal that fails.
    for (const id of artifactIds) await cleanup.release(id).catch(() => undefined);
  };
  const remove = createRemoval({ ...state, orphans });
  state.reclaimable.collect = async (sweep, removed) => {
    if (removed !== undefined) return { ...(await remove(removed)), evictions: [] };
    const found = await (sweep ? orphans.sweep() : orphans.find());
    const trimmed_bytes = (sweep ? await state.reclaimable.freeDeletedData?.() : undefined) ?? 0;
    if (sweep) {
      await dropReleased();
      await trimBuildCache();
      await dropSpareCopies({ ...state, cleanup });
      await collector.collect({ isUrgent: true });
      await state.chunkServices?.chunks.trimCache();
      // The collector's own queue reports a failure.
      await state.store.packed?.collect({ isThorough: true }).catch(() => 0);
      await commitDeletions(state.dataDir);
    }
    return {
      orphans: found,
      unusable: findUnusable(state),
      evictions: [...evictions.due()],
      trimmed_bytes,
    };
  };
  metrics.watchOrphans(() => orphans.latest());
  return { orphans, evictions, trimBuildCache };
}

/** Frees space as soon as an image has filled the disk. @returns the function that ends this */
export function startEvictions(
  { queues, catalog, nodeId, meter }: State,
  evictions: Evictions,
): () => Promise<void> {
  const queue: WorkQueue = queues.start({
    name: "eviction",
    settleMs: 250,
    resyncMs: RESYNC_MS,
    watch: () => [
      catalog.subscribe(({ kind, owner }) => kind === "holding" && owner === nodeId && queue.add()),
    ],
    list: () => [""],
    async run() {
      await meter.measure();
      await evictions.relieve();
    },
  });
  return async () => void queue.stop();
}

/** Starts to watch what guests write. @returns the function that ends this */
export function guardDisk(
  state: State,
  { driver: { disks }, sandboxes }: Pick<Runtime, "driver" | "sandboxes">,
  { buildDisks }: Pick<Work, "buildDisks">,
  evictions: Evictions,
): () => Promise<void> {
  if (disks === undefined) return () => Promise.resolve();
  const { queue } = new DiskGuard({
    ...forModule(state, "guest-disks"),
    disks,
    readFileSystems: createFileSystemReader(state.dirs),
    findProject: ({ sandboxId, templateId = "" }) =>
      sandboxId === undefined
        ? state.records.get("template", templateId)?.project
        : (sandboxes.findProject(sandboxId) ?? buildDisks?.findProject(sandboxId)),
    async relieve() {
      await state.meter.measure();
      await evictions.relieve();
    },
  });
  queue.start();
  return () => queue.stop();
}
