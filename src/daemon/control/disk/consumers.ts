/** Measures who takes how much of this node's disk. */
import {
  countVolumeBytes,
  findLargestUsers,
  projectField,
  volumeKey,
  type Clock,
  type DiskUser,
  type NodeStorage,
  type SandboxInfo,
  type VolumeSizes,
} from "../../../domain/index.ts";

/** A full disk is measured often, which must not examine every volume each time. */
const FRESH_MS = 2_000;

export type ConsumerReport = Pick<NodeStorage, "held_by" | "largest" | "build_cache_bytes">;

type Volume = VolumeSizes & { readonly name: string; readonly project?: string };

export interface ConsumerDeps {
  /** A sleeping sandbox has the status PAUSED here. */
  readonly measureSandboxes: () => Promise<
    readonly (DiskUser & { readonly status: SandboxInfo["status"] })[]
  >;
  readonly volumes: { list(): readonly Volume[]; usedBytes(key: string): Promise<number> };
  /** Lists what else belongs to users, such as snapshots and uploads. */
  readonly listOthers: () => readonly DiskUser[];
  readonly clock: Pick<Clock, "monotonic">;
}

const total = (users: readonly DiskUser[]) => ({
  count: users.length,
  bytes: users.reduce((sum, { bytes }) => sum + bytes, 0),
});

export function createConsumerMeter({
  measureSandboxes,
  volumes,
  listOthers,
  clock,
}: ConsumerDeps) {
  const measureVolume = async (volume: Volume): Promise<DiskUser> => {
    const size_bytes = await volumes.usedBytes(volumeKey(volume));
    const bytes = countVolumeBytes({ size_bytes, snapshots: volume.snapshots });
    return { kind: "volume", id: volume.name, project: volume.project, bytes };
  };
  let last = { at: -Infinity, volumes: [] as readonly DiskUser[] };
  return async (): Promise<ConsumerReport> => {
    const listed = volumes.list();
    if (clock.monotonic() - last.at > FRESH_MS || last.volumes.length !== listed.length) {
      last = { at: clock.monotonic(), volumes: await Promise.all(listed.map(measureVolume)) };
    }
    const sandboxes = await measureSandboxes();
    const withStatus = (wanted: SandboxInfo["status"]) =>
      total(sandboxes.filter(({ status }) => status === wanted));
    const { objects, projects } = findLargestUsers([
      ...sandboxes,
      ...last.volumes,
      ...listOthers(),
    ]);
    return {
      held_by: {
        paused_sandboxes: withStatus("PAUSED"),
        stopped_sandboxes: withStatus("STOPPED"),
        volumes: total(last.volumes),
      },
      largest: {
        objects: objects.map(({ kind, id, project, bytes }) => ({
          kind,
          ...(id === undefined ? {} : { id }),
          ...projectField({ project }),
          bytes,
        })),
        projects,
      },
    };
  };
}
