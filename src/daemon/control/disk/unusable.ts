/** Lists data that this node keeps although it can't use it now, and lets an operator drop it. */
import {
  AppError,
  shellWord,
  type ArtifactStore,
  type Catalog,
  type Orphan,
  type Unusable,
  type ReclaimableSpace,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { ALL_PREEXISTING, type PreexistingFiles } from "./preexisting.ts";
import type { Mounts } from "./mounts.ts";
import type { Orphans } from "./orphans.ts";

/** Format of catalog rows in the list, next to folder paths. */
const ROW = /^catalog\/([^/]+)\/(.+)$/;

export function findUnusable(deps: {
  readonly nodeId: string;
  readonly catalog: Pick<Catalog, "quarantinedRows">;
  readonly store: Pick<ArtifactStore, "unusable">;
  readonly mounts: Pick<Mounts, "changed">;
  readonly volumes: { listDamage(): readonly { volume: string; reason: string }[] };
  readonly preexisting?: PreexistingFiles | undefined;
}): Unusable[] {
  const { nodeId: node_id, catalog, store, mounts, preexisting } = deps;
  const moved = mounts.changed();
  return [
    ...(moved === undefined
      ? []
      : [
          {
            node_id,
            what: "folders",
            name: "data folder",
            reason: moved,
            advice: "mount its disks before the daemon starts (RequiresMountsFor= in its unit)",
          },
        ]),
    ...((preexisting?.count ?? 0) === 0
      ? []
      : [
          {
            node_id,
            what: "files",
            name: ALL_PREEXISTING,
            reason: `${preexisting?.count} are older than this catalog, and are kept`,
            advice:
              "restore the catalog that knew them; or allow the collection of those that nothing uses: " +
              `\`templatecenter gc --remove ${ALL_PREEXISTING}\``,
          },
        ]),
    ...catalog.quarantinedRows().map(({ kind, id, reason, since }) => ({
      node_id,
      what: "record",
      name: `catalog/${kind}/${id}`,
      reason: `${reason}, since ${since}`,
      advice:
        "what it describes is kept: restore the catalog from a copy, or drop both for good: " +
        `\`templatecenter gc --remove ${shellWord(`catalog/${kind}/${id}`)}\``,
    })),
    ...deps.volumes.listDamage().map(({ volume, reason }) => ({
      node_id,
      what: "volume",
      name: volume,
      reason,
      advice: "restore the file, roll the volume back to a snapshot, or delete what is damaged",
    })),
    ...store.unusable().map(({ digest, reason }) => ({
      node_id,
      what: "artifact",
      name: digest,
      reason,
      advice: "its bytes are kept and checked again: examine the disk that has them",
    })),
  ];
}

/**
 * Removes one entry by name, such as `templates/snap-1` or `catalog/template/snap-1`. Does nothing
 * if this node does not have it.
 */
export function createRemoval(
  deps: NodeDeps<"nodeId" | "catalog" | "isInTouch"> & {
    readonly orphans: Pick<Orphans, "drop">;
    readonly preexisting?: PreexistingFiles | undefined;
  },
): (name: string) => Promise<Pick<ReclaimableSpace, "orphans">> {
  const { nodeId, catalog, orphans } = deps;
  return async (name) => {
    if (!deps.isInTouch()) {
      const why = "it is not in sync with the other nodes yet, which may know it";
      throw new AppError("storage_not_writable", `${name} is not removed on ${nodeId}: ${why}`);
    }
    const [, kind = "", id = ""] = ROW.exec(name) ?? [];
    if (kind === "") {
      const isPreexisting = (await deps.preexisting?.forget(name)) === true;
      const dropped = await orphans.drop(name);
      if (dropped !== undefined) return { orphans: [dropped] };
      return { orphans: isPreexisting ? [released(nodeId, name)] : [] };
    }
    const row = catalog.quarantinedRows().find((row) => row.kind === kind && row.id === id);
    if (row === undefined || !(await catalog.dropQuarantined(kind, id))) return { orphans: [] };
    const at = row.since;
    const gone = { folder: `catalog/${kind}`, name: id, bytes: row.text.length, removed: true };
    return { orphans: [{ node_id: nodeId, ...gone, changed_at: at, due_at: at }] };
  };
}

/** Only its age protected the entry. Without a reference it is removed from now on. */
function released(node_id: string, path: string): Orphan {
  const at = new Date(0).toISOString();
  const [, folder = "", name = ""] = /^(?:(.*)\/)?([^/]+)$/.exec(path) ?? [];
  return { node_id, folder, name, bytes: 0, changed_at: at, due_at: at, removed: false };
}
