/** Decides which disks a guest gets at its boot. */
import {
  type DriverVolume,
  type SandboxInfo,
  type VolumeMount,
  type SandboxMount,
  AppError,
  isFillingFromFolder,
  isMainRunning,
  listWantedDisks,
  qualifiedName,
} from "../../../domain/index.ts";
import type { Volumes } from "./volume-store.ts";
import { takeVolumes, volumeUsers } from "./volume-use.ts";

export const sharedVolumeError = (name: string, sandbox_id: string): AppError =>
  new AppError(
    "volume_in_use",
    `other sandboxes share the volume ${name}: stop them, or share the volume too`,
    { meta: { sandbox_id } },
  );

/**
 * Files that a command has deleted must not return at its next start. Only a container's
 * folder that becomes a volume fills it later.
 */
export function mayFill({ sandbox_id, main }: SandboxInfo, mount: SandboxMount): boolean {
  if (main?.started_at === undefined) return mount.fill === true;
  return isFillingFromFolder(sandbox_id, mount);
}

/** A served sandbox has no disk, and connects to the volume only when it has a request. */
function assertNotShared({ project, volumes = [] }: SandboxInfo, others: readonly SandboxInfo[]) {
  for (const other of others) {
    const mount = other.mounts?.find(({ name }) => volumes.some((disk) => disk.name === name));
    if (mount !== undefined && other.project === project && isMainRunning(other))
      throw sharedVolumeError(mount.name, other.sandbox_id);
  }
}

/**
 * A sandbox with `mounts` gets each disk that it writes, and that is free on this node. Nothing may
 * happen between this call and the moment when the sandbox is among the others with `assigned`.
 * @throws AppError as `takeVolumes`
 */
export function assignDisks(
  info: SandboxInfo,
  volumes: Pick<Volumes, "has" | "get" | "imagePath" | "assertNotHeld">,
  others: readonly SandboxInfo[],
): { assigned: VolumeMount[] | undefined; disks: DriverVolume[] } {
  const { project, mounts, purpose } = info;
  if (mounts === undefined) {
    const disks = takeVolumes(info.volumes ?? [], volumes, others, project);
    assertNotShared(info, others);
    return { assigned: info.volumes, disks };
  }
  const isFree = (key: string) => volumes.has(key) && volumeUsers(others, key).length === 0;
  // A temporary guest is of no use without the disk.
  const assigned = listWantedDisks(info).filter(
    ({ name }) => purpose !== undefined || isFree(qualifiedName(project, name)),
  );
  const disks = takeVolumes(assigned, volumes, others, project).map((disk) => ({
    ...disk,
    mounts: mounts
      .filter(({ name }) => name === disk.name)
      .map((mount) => ({
        path: mount.path,
        readOnly: mount.read_only === true,
        fill: mayFill(info, mount),
      })),
  }));
  return { assigned: assigned.length > 0 ? assigned : undefined, disks };
}
