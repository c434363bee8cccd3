/** Responds to the requests about this node's disk. */
import { AppError } from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { LocalDisk } from "./disk-rpc.ts";
import type { DiskMeter } from "./meter.ts";
import type { NodePruner } from "./prune-methods.ts";
import type { Space } from "./space.ts";
import type { SpareSpace } from "./spare-space.ts";

/** What measures and removes files on request. */
export interface DiskCleanup extends Pick<LocalDisk, "measureDataFolder" | "measureTemplate"> {
  /** False during the recovery, which finds leftover guests by folders that look unused. */
  readonly isStarted: () => boolean;
  readonly reclaimable: LocalDisk["reclaimable"];
  readonly pruner: NodePruner;
  readonly spareSpace: Pick<SpareSpace, "release" | "keep">;
}

interface LocalDiskDeps extends NodeDeps<"nodeId" | "catalog" | "store"> {
  readonly meter: Pick<DiskMeter, "measure">;
  readonly space: Pick<Space, "measureForWrite">;
  /** Absent in the simulation. */
  readonly diskCleanup: DiskCleanup | undefined;
}

export const createLocalDisk = ({
  nodeId,
  catalog,
  store,
  meter,
  space,
  diskCleanup,
}: LocalDiskDeps): LocalDisk => ({
  measure: () => meter.measure(),
  measureForWrite: (bytes) => space.measureForWrite(bytes),
  measureDataFolder: async (force) =>
    diskCleanup?.isStarted() === true ? diskCleanup.measureDataFolder(force) : undefined,
  measureTemplate: async (id, withFreed) =>
    diskCleanup?.isStarted() === true ? diskCleanup.measureTemplate(id, withFreed) : undefined,
  holds: (artifactId, digest) =>
    store.find(artifactId)?.digest === digest && !store.isSuspect(digest),
  packages: (digest) => store.packages(digest),
  async reclaimable(sweep, remove) {
    if (diskCleanup?.isStarted() !== true) return { orphans: [], evictions: [] };
    return diskCleanup.reclaimable(sweep, remove);
  },
  async makeRoom() {
    if ((await diskCleanup?.spareSpace.release(!catalog.health().writable)) !== true) return false;
    await catalog.retryWrites?.();
    return true;
  },
  returnRoom: async () => diskCleanup?.spareSpace.keep({ isUnused: true }),
  getPruner() {
    if (diskCleanup?.isStarted() === true) return diskCleanup.pruner;
    throw new AppError("catalog_unavailable", `${nodeId} is starting`);
  },
});
