/** The part of the composition root that counts what takes this node's disk, and for whom. */
import { isSandboxSummary, sumByProject, type DiskUser } from "../../domain/index.ts";
import { countUploadBytes } from "../control/builds/upload-claim.ts";
import { createConsumerMeter } from "../control/disk/consumers.ts";
import {
  buildHolding,
  cacheHolding,
  uploadHolding,
  volumeHolding,
  type Holding,
  type OwnedHolding,
} from "../control/quotas/holdings.ts";
import type { Work } from "./builds.ts";
import type { Runtime } from "./runtime.ts";
import type { State } from "./state.ts";

type Builds = Pick<Work, "stepCache" | "uploads" | "buildDisks">;

/** Quotas and usage read the same holdings, so that they always agree. */
export function createHoldings({ volumes }: State, { sandboxes }: Runtime, builds: Builds) {
  const { stepCache, uploads, buildDisks } = builds;
  const listOthers = (): OwnedHolding[] => [
    ...volumes.list().map((one) => ({ ...volumeHolding(one), project: one.project })),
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
      ...listOthers().filter((one) => one.project === project),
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
function listOtherUsers(state: State, { replicas }: Runtime, builds: Builds): DiskUser[] {
  const { records, inventory, nodeId } = state;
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

/** Tells the disk meter and the quotas what this node has. Call it when that is recovered. */
export function startCounting(state: State, runtime: Runtime, builds: Builds): void {
  const holdings = createHoldings(state, runtime, builds);
  state.consumers.measure = createConsumerMeter({
    ...state,
    measureSandboxes: async () => (await holdings.measure())[0],
    listOthers: () => listOtherUsers(state, runtime, builds),
  });
  state.quotas.start(holdings.sum, holdings);
}
