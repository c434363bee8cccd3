/** Counts what takes this node's disk, and for whom. */
import { isSandboxSummary, sumByProject, type DiskUser } from "../../../domain/index.ts";
import { countUploadBytes } from "../builds/upload-claim.ts";
import { createConsumerMeter } from "../disk/consumers.ts";
import {
  buildHolding,
  cacheHolding,
  uploadHolding,
  volumeHolding,
  type Holding,
  type OwnedHolding,
} from "../quotas/holdings.ts";
import type { BuildDisks } from "../builds/build-disks.ts";
import type { StepCache } from "../builds/step-cache.ts";
import type { Uploads } from "../builds/uploads.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { DiskMeter } from "../disk/meter.ts";
import type { Inventory } from "../inventory/inventory.ts";
import type { ReplicasWorker } from "../replicas/replicas.ts";
import type { Sandboxes } from "../sandboxes/sandboxes.ts";
import type { Volumes } from "../volumes/volume-store.ts";

interface DiskUseDeps extends NodeDeps<"nodeId" | "clock" | "records"> {
  readonly volumes: Pick<Volumes, "list" | "usedBytes">;
  readonly inventory: Pick<Inventory, "saved">;
  readonly meter: DiskMeter;
}

interface Guests {
  readonly sandboxes: Pick<Sandboxes, "holdings" | "sumHoldings" | "measureDisks">;
  readonly replicas: Pick<ReplicasWorker, "ofSandboxes" | "findKept">;
}

/** Empty where no steps of builds run. */
interface Builds {
  readonly stepCache?: StepCache;
  readonly uploads?: Uploads;
  readonly buildDisks?: BuildDisks;
}

/** Quotas and usage read the same holdings, so that they always agree. */
export function createHoldings({ volumes }: DiskUseDeps, { sandboxes }: Guests, builds: Builds) {
  const { stepCache, uploads, buildDisks } = builds;
  const listOthers = (): OwnedHolding[] => [
    ...volumes.list().map((volume) => ({ ...volumeHolding(volume), project: volume.project })),
    ...(uploads?.listOwn() ?? []).flatMap(({ id, bytes, origin }) =>
      origin ? { ...uploadHolding(id, countUploadBytes(bytes)), project: origin.project } : [],
    ),
    ...(buildDisks?.list() ?? []).map(({ guestId, bytes, project }) => ({
      ...buildHolding(guestId, bytes),
      project,
    })),
    ...(stepCache?.list() ?? []).map(({ id, snapshot, project }) => ({
      ...cacheHolding(id, snapshot.bytes),
      project,
    })),
  ];
  return {
    /** Includes the holdings without a project. */
    list: (): OwnedHolding[] => [...sandboxes.holdings(), ...listOthers()],
    sum: (project: string, claimedKeys: ReadonlySet<string>): Holding[] => [
      ...sandboxes.sumHoldings(project, claimedKeys),
      ...listOthers().filter((other) => other.project === project),
    ],
    measure: (project?: string) =>
      Promise.all([sandboxes.measureDisks(project), buildDisks?.measure()]),
    dropCache: async (project: string, bytes: number) =>
      (await stepCache?.reclaim(bytes, project)) ?? 0,
  };
}

const sumsOf = (kind: string, items: readonly Pick<DiskUser, "project" | "bytes">[]): DiskUser[] =>
  [...sumByProject(items)].map(([project, bytes]) => ({
    kind,
    project: project || undefined,
    bytes,
  }));

/** Lists the files on this node that belong to users, besides sandboxes, volumes and templates. */
function listOtherUsers(deps: DiskUseDeps, { replicas }: Guests, builds: Builds): DiskUser[] {
  const { records, inventory, nodeId } = deps;
  const snapshots = [...replicas.ofSandboxes()].map((id) => ({
    kind: "snapshot",
    id,
    project: records.get("template", id)?.project,
    bytes: replicas.findKept(id)?.snapshot.bytes ?? 0,
  }));
  const checkpoints = [...inventory.saved.list()].flatMap(([, { saved }]) => {
    const { item, holders, size_bytes: bytes = 0 } = saved;
    if (!holders.includes(nodeId) || !isSandboxSummary(item)) return [];
    return { kind: "checkpoint", id: item.sandbox_id, project: item.project, bytes };
  });
  const uploads = (builds.uploads?.listOwn() ?? []).map(({ bytes, origin }) => ({
    ...origin,
    bytes,
  }));
  const cached = (builds.stepCache?.list() ?? []).map(({ project, snapshot }) => ({
    project,
    bytes: snapshot.bytes,
  }));
  return [
    ...snapshots,
    ...checkpoints,
    ...(builds.buildDisks?.list() ?? []),
    ...sumsOf("uploads", uploads),
    ...sumsOf("build_cache", cached),
  ];
}

export function createDiskUse(deps: DiskUseDeps, guests: Guests, builds: Builds) {
  const holdings = createHoldings(deps, guests, builds);
  const measureUsers = createConsumerMeter({
    ...deps,
    measureSandboxes: async () => (await holdings.measure())[0],
    listOthers: () => listOtherUsers(deps, guests, builds),
  });
  const measureConsumers = async () => ({
    ...(await measureUsers()),
    build_cache_bytes: builds.stepCache?.bytes ?? 0,
  });
  let isStarted = false;
  return {
    /** Also measures who uses the disk, which a reservation of space need not wait for. */
    fullMeter: { measure: () => deps.meter.measure(isStarted ? measureConsumers : undefined) },
    findHoldings: () => (isStarted ? holdings : undefined),
    /** Call this when the node has found the sandboxes of its last run. */
    start(): void {
      isStarted = true;
    },
  };
}
