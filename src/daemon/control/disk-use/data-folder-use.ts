/** Measures what takes the space of this node's data folder, but only when somebody asks. */
import { join } from "node:path";
import {
  DATA_FOLDER_PARTS,
  shareMeasurement,
  type DataFolderPart,
  type DataFolderUse,
} from "../../../domain/index.ts";
import type { MeasureFolders } from "../../../system/bulk/folder-sizes.ts";
import type { BuildDisks } from "../builds/build-disks.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { ReplicasWorker } from "../replicas/replicas.ts";
import type { Sandboxes } from "../sandboxes/sandboxes.ts";
import { SPARE_FILE } from "../disk/spare-space.ts";

const MAX_REUSE_MS = 60_000;

interface DataFolderDeps extends NodeDeps<"clock" | "dataDir"> {
  readonly measureFolders: MeasureFolders;
  /** The driver's folders of base snapshots and of waiting VMs. */
  readonly basesDir: string;
  readonly poolDir: string;
  readonly sandboxes: Pick<Sandboxes, "measureDisks">;
  readonly replicas: Pick<ReplicasWorker, "ofSandboxes" | "findKept">;
  readonly buildDisks: Pick<BuildDisks, "list"> | undefined;
}

async function listPaths(deps: DataFolderDeps): Promise<Record<DataFolderPart, string[]>> {
  const { dataDir, replicas, buildDisks } = deps;
  const at = (...names: string[]) => names.map((name) => join(dataDir, name));
  const toFolder = (id = "") => `${dataDir}/sandboxes/${id}`;
  const { PAUSED, STOPPED, running } = Object.groupBy(
    await deps.sandboxes.measureDisks(),
    ({ status }) => (status === "PAUSED" || status === "STOPPED" ? status : "running"),
  );
  const toFolders = (sandboxes: typeof running = []) => sandboxes.map(({ id }) => toFolder(id));
  const snapshots = [...replicas.ofSandboxes()].flatMap(
    (id) => replicas.findKept(id)?.snapshot.dir ?? [],
  );
  const builds = (buildDisks?.list() ?? []).map(({ guestId }) => toFolder(guestId));
  return {
    base_snapshots: [deps.basesDir],
    images: at("artifacts"),
    saved_guests: at("templates"),
    snapshots: [...at("snapshots"), ...snapshots],
    build_cache: at("builds"),
    volumes: at("volumes", "volume-snapshots"),
    running_sandboxes: toFolders(running),
    paused_sandboxes: toFolders(PAUSED),
    stopped_sandboxes: toFolders(STOPPED),
    copies: at("copies"),
    uploads: at("uploads"),
    work: [...at("work"), deps.poolDir, ...builds],
    logs: at("daemon.log", "ended", "history", "requests"),
    catalog: at("catalog"),
    spare_space: at(`catalog/${SPARE_FILE}`),
    guest_files: at("guest"),
    // Only a path of this list is followed if it is a symbolic link to another disk.
    other: at(".", "sandboxes", "content"),
  };
}

export function createDataFolderMeter(deps: DataFolderDeps) {
  const { clock, measureFolders } = deps;
  const order = Object.keys(DATA_FOLDER_PARTS) as DataFolderPart[];
  return shareMeasurement(clock, MAX_REUSE_MS, async (): Promise<DataFolderUse> => {
    const measured_at = Math.floor(clock.now() / 1_000);
    const paths = await listPaths(deps);
    const { bytes, problem } = await measureFolders(order.map((part) => paths[part]));
    return {
      bytes: bytes.reduce((sum, partBytes) => sum + partBytes, 0),
      parts: Object.fromEntries(order.map((part, index) => [part, bytes[index] ?? 0])),
      measured_at,
      ...(problem !== undefined && { problem }),
    };
  });
}
