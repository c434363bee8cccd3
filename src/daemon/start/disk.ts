/** The part of the composition root that keeps the disk from filling up. */
import { isDiskFull } from "../../domain/index.ts";
import { createEvictions, type Evictions } from "../control/artifacts/eviction.ts";
import { dropSpareCopies } from "../control/artifacts/spare-copies.ts";
import { createOrphans, type Orphans } from "../control/disk/orphans.ts";
import { createRemoval, findUnusable } from "../control/disk/unusable.ts";
import { createDataLayout } from "../control/disk/data-layout.ts";
import { whyOutOfTouch } from "../control/records/agreement.ts";
import type { DaemonDeps } from "./deps.ts";
import type { State } from "./state.ts";
import type { Work } from "./builds.ts";
import type { Runtime } from "./runtime.ts";

export function createDisk(
  deps: DaemonDeps,
  state: State,
  { replicas }: Pick<Runtime, "replicas">,
  { cleanup, stepCache }: Pick<Work, "cleanup" | "stepCache">,
): { readonly orphans: Orphans; readonly evictions: Evictions } {
  const { config, log, clock, metrics } = deps;
  const { catalog, records, facts, cluster } = state;
  const { store, meter, pins, mounts, preexisting } = state;
  const isInTouch = () => whyOutOfTouch({ cluster, mounts }) === "";
  const known = createDataLayout({
    catalog,
    records,
    facts,
    store,
    pins,
    dataDir: config.data_dir,
    isWorking: (templateId) => replicas.isWorking(templateId),
  });
  // The evictions that are reported with the orphans depend on the same reasons.
  const isShort = () => {
    const storage = meter.latest();
    return storage !== undefined && isDiskFull(storage);
  };
  const orphans = createOrphans({
    nodeId: config.node_id,
    dataDir: config.data_dir,
    workDir: state.dirs.work,
    layout: known.layout,
    prepare: (withReasons) => known.prepare(withReasons || isShort()),
    graceMs: config.orphan_grace_ms,
    clock,
    log: log.child({ module: "orphans" }),
    onSwept: (folder, bytes) => metrics.orphanSwept(folder, bytes),
    assertRemovable: () => mounts.assertSame(),
  });
  const evictions = createEvictions({
    records,
    store,
    meter,
    nodeId: config.node_id,
    cleanup,
    orphans,
    async reclaimCache(bytes) {
      await replicas.dropIdle();
      const freed = (await stepCache?.reclaim(bytes)) ?? 0;
      // The root filesystems below the cached results can now be removed too.
      if (freed > 0) await pins.refresh();
      return freed + (await state.chunks.reclaim(bytes - freed));
    },
    log: log.child({ module: "eviction" }),
    isInTouch,
    onEvicted: (kind, bytes) => metrics.evicted(kind, bytes),
  });
  state.space.onShort((bytes) => evictions.reclaim(bytes));
  const unusable = () =>
    findUnusable({
      nodeId: config.node_id,
      catalog,
      store,
      mounts,
      preexisting,
      volumes: state.volumes,
    });
  const remove = createRemoval({
    nodeId: config.node_id,
    catalog,
    orphans,
    preexisting,
    isInTouch,
  });
  state.reclaimable.collect = async (sweep, removed) => {
    if (removed !== undefined) return { ...(await remove(removed)), evictions: [] };
    const found = await (sweep ? orphans.sweep() : orphans.find());
    if (sweep) await dropSpareCopies({ ...state, nodeId: config.node_id, cleanup, log });
    return { orphans: found, unusable: unusable(), evictions: [...evictions.due()] };
  };
  metrics.watchOrphans(() => orphans.latest());
  return { orphans, evictions };
}
