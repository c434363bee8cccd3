/** Finds the volumes that are a part of their sandbox, which forks and snapshots therefore copy. */
import {
  ANONYMOUS_LABEL,
  type SandboxInfo,
  type SavedVolume,
  pickFields,
  qualifiedName,
  assertVolumesSaved,
} from "../../../domain/index.ts";
import type { StoredVolume, Volumes } from "./volume-store.ts";

/** Returns the volume if it is anonymous, and the sandbox has its disk. */
export function findAnonymousDisk(
  volumes: Pick<Volumes, "get">,
  { project, mounts, volumes: disks = [] }: SandboxInfo,
  name: string,
): StoredVolume | undefined {
  if (mounts === undefined || !disks.some((disk) => disk.name === name)) return undefined;
  const volume = volumes.get(qualifiedName(project, name));
  // Compose gives a successor an anonymous volume by its name.
  const isAnonymous =
    ANONYMOUS_LABEL in (volume?.labels ?? {}) ||
    mounts.some((mount) => mount.name === name && mount.anonymous);
  return isAnonymous ? volume : undefined;
}

/** @throws AppError as `assertVolumesSaved` */
export function assertOnlyAnonymous(
  volumes: Pick<Volumes, "get">,
  info: SandboxInfo,
  operation: string,
): void {
  assertVolumesSaved(
    info,
    operation,
    (name) => findAnonymousDisk(volumes, info, name) !== undefined,
  );
}

/** Describes the volumes that a snapshot of the sandbox saves. @throws as `assertOnlyAnonymous` */
export function describeSavedVolumes(
  volumes: Pick<Volumes, "get">,
  info: SandboxInfo,
): SavedVolume[] {
  assertOnlyAnonymous(volumes, info, "snapshots and commits");
  const { mounts = [], volumes: disks = [] } = info;
  return disks
    .flatMap(({ name }) => findAnonymousDisk(volumes, info, name) ?? [])
    .map(({ name, size_bytes }) => ({
      size_bytes,
      mounts: mounts
        .filter((mount) => mount.name === name)
        .map((mount) => pickFields(mount, ["path", "read_only"])),
    }));
}
