/** The part of the composition root that keeps the disk from filling up. */
import { join } from "node:path";
import { isDiskFull, CHUNK_STORE_FOLDER } from "../../domain/index.ts";
import { BASES_FOLDER, POOL_FOLDER } from "../../runtime/vm/folders/sandbox-folders.ts";
import { commitDeletions } from "../../system/file-systems.ts";
import { createEvictions, type Evictions } from "../control/artifacts/eviction.ts";
import { ImageDrops } from "../control/artifacts/image-drops.ts";
import { createFileSystemReader } from "../control/disk/file-systems.ts";
import { DiskGuard } from "../control/disk/guard.ts";
import { createOrphans } from "../control/disk/orphans.ts";
import { createRemoval, findUnusable } from "../control/disk/unusable.ts";
import { createDataLayout } from "../control/disk/data-layout.ts";
import { createDataFolderMeter } from "../control/disk-use/data-folder-use.ts";
import { measureTemplate } from "../control/disk-use/template-use.ts";
import { RESYNC_MS, type WorkQueue } from "../../system/work/work-queue.ts";
import type { State, Closers, HostState } from "./state.ts";
import type { Work } from "./builds.ts";
import type { Runtime } from "./runtime.ts";
import { listContentFolders } from "../../storage/index.ts";
import type { StepCache } from "../control/builds/step-cache.ts";
import type { DiskCleanup } from "../control/disk/local-disk.ts";
import type { DiskMeter } from "../control/disk/meter.ts";
import { createNodePruner } from "../control/pruning/node-pruner.ts";
import {
  collectGarbage,
  collectPrunedFiles,
  reclaimCaches,
  trimBuildCache,
  type ReclaimDeps,
} from "../control/pruning/reclaiming.ts";
import { whyOutOfTouch } from "../control/records/agreement.ts";
import { createMerges } from "./content.ts";

export function createDisk(
  state: HostState,
  runtime: Runtime,
  { cleanup, origins, files, buildDisks }: Work,
  cache: StepCache,
) {
  const { content, spareSpace, imageSupply, config, log, clock, metrics, nodeId, catalog } = state;
  const { records, facts, dataDir, store, nodes, isInTouch, catchUp, dirs, meter } = state;
  const { volumes, pins, artifactHolds, preexisting, mounts, cluster, chunks, onDemand } = state;
  const { replicas, sandboxes, transfers } = runtime;
  const basesDir = join(dirs.sandboxes, BASES_FOLDER);
  const poolDir = join(dirs.sandboxes, POOL_FOLDER);
  const known = createDataLayout({
    catalog,
    records,
    facts,
    dataDir,
    store,
    pins,
    isWorking: (templateId) => replicas.isWorking(templateId),
  });
  // The evictions that are reported with the orphans depend on the same reasons.
  const isShort = () => {
    const storage = meter.latest();
    return storage !== undefined && isDiskFull(storage);
  };
  const orphans = createOrphans({
    log: log.child({ module: "orphans" }),
    clock,
    nodeId,
    dataDir,
    workDir: dirs.work,
    layout: known.layout,
    prepare: (withReasons) => known.prepare(withReasons || isShort()),
    graceMs: config.orphan_grace_ms,
    onSwept: (folder, bytes) => metrics.orphanSwept(folder, bytes),
    assertRemovable: () => mounts.assertSame(),
  });
  const merges = createMerges(state, runtime);
  const reclaiming: ReclaimDeps = {
    log,
    nodeId,
    catalog,
    records,
    dataDir,
    store,
    catchUp,
    pins,
    chunks,
    onDemand,
    cleanup,
    cache,
    orphans,
    replicas,
    merges,
    bases: runtime.driver.bases,
    commitDeletions,
    collector: transfers.collector,
    trimChunkCache: async () => state.chunkServices?.chunks.trimCache(),
  };
  const evictions = createEvictions({
    log: log.child({ module: "eviction" }),
    clock,
    nodeId,
    records,
    store,
    isInTouch,
    meter,
    cleanup,
    orphans,
    drops:
      config.drop_unused_images === "on"
        ? new ImageDrops({
            imageSupply,
            log: log.child({ module: "eviction" }),
            clock,
            nodeId,
            catalog,
            records,
            facts,
            store,
            nodes,
            isInTouch,
            catchUp,
            pins,
            artifactHolds,
            origins,
            files,
            replicas,
          })
        : undefined,
    reclaimCache: (bytes) => reclaimCaches(reclaiming, bytes),
    onEvicted: (kind, bytes) => metrics.evicted(kind, bytes),
  });
  const removeByName = createRemoval({ nodeId, catalog, isInTouch, preexisting, orphans });
  const gc = {
    reclaiming,
    evictions,
    removeByName,
    findUnusable: () => findUnusable({ nodeId, catalog, store, mounts, volumes, preexisting }),
  };
  const pruner = createNodePruner({
    content,
    clock,
    nodeId,
    catalog,
    records,
    store,
    catchUp,
    pins,
    artifactHolds,
    cleanup,
    cache,
    whyOutOfTouch: () => whyOutOfTouch({ mounts, cluster }),
    measuredDirs: [
      join(dirs.artifacts, "sha256"),
      join(dirs.artifacts, CHUNK_STORE_FOLDER),
      dirs.builds,
      basesDir,
      ...listContentFolders(dataDir),
    ],
    collectFiles: () => collectPrunedFiles(reclaiming, [dirs.artifacts, dirs.builds]),
  });
  const measureDataFolder = createDataFolderMeter({
    clock,
    dataDir,
    basesDir,
    poolDir,
    sandboxes,
    replicas,
    buildDisks,
    measureFolders: state.bulk.measureFolders,
  });
  const templateUse = { records, store, content, basesDir, poolDir, templatesDir: dirs.templates };
  let isStarted = false;
  const diskCleanup: DiskCleanup = {
    isStarted: () => isStarted,
    measureDataFolder: (force) => measureDataFolder({ force }),
    measureTemplate: (id, withFreed) => measureTemplate(templateUse, id, withFreed),
    reclaimable: (sweep, name) => collectGarbage(gc, sweep, name),
    pruner,
    spareSpace,
  };
  metrics.watchOrphans(() => orphans.latest());
  return {
    orphans,
    evictions,
    diskCleanup,
    trimBuildCache: () => trimBuildCache(reclaiming),
    /** Call this after the recovery. Nothing is removed until then. */
    start(opened: Closers): void {
      isStarted = true;
      const unsubscribe = state.space.onShort(
        (bytes, isEssential) => evictions.reclaim(bytes, isEssential),
        () => evictions.expectedBytes(),
      );
      merges?.queue.start();
      opened.push(
        async () => unsubscribe(),
        async () => merges?.queue.stop(),
      );
    },
  };
}

/** Frees space as soon as an image has filled the disk. @returns the function that ends this */
export function startEvictions(
  { queues, catalog, nodeId }: State,
  evictions: Evictions,
  meter: Pick<DiskMeter, "measure">,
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
  meter: Pick<DiskMeter, "measure">,
): () => Promise<void> {
  const { log, clock, nodeId, queues, quotas } = state;
  if (disks === undefined) return () => Promise.resolve();
  const { queue } = new DiskGuard({
    log: log.child({ module: "guest-disks" }),
    clock,
    nodeId,
    queues,
    quotas,
    disks,
    readFileSystems: createFileSystemReader(state.dirs),
    findProject: ({ sandboxId, templateId = "" }) =>
      sandboxId === undefined
        ? state.records.get("template", templateId)?.project
        : (sandboxes.findProject(sandboxId) ?? buildDisks?.findProject(sandboxId)),
    async relieve() {
      await meter.measure();
      await evictions.relieve();
    },
  });
  queue.start();
  return () => queue.stop();
}
