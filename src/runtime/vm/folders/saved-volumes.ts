/**
 * The volumes in a snapshot's folder. The saved guest has mounted them from its first drives, so it
 * may continue only with exactly their content.
 */
import { existsSync } from "node:fs";
import { join } from "node:path";
import type { DriverVolume } from "../../../domain/index.ts";
import { readDisk, type DiskLocation } from "../../disk/disk-folder.ts";
import type { LayeredDisks } from "../../disk/layered-disks.ts";
import { volumeDisk } from "../../disk/volume-images.ts";
import type { SnapshotRecord, VmDeps } from "../hypervisor.ts";
import { volumesFrom } from "./data-paths.ts";
import { readVmRecord } from "./vm-folder.ts";

export type WithVolumes = Pick<SnapshotRecord, "volumeBytes">;

export const savedVolumeName = (slot: number): string => `volume${slot}`;

const savedImage = (dir: string, slot: number): string => join(dir, savedVolumeName(slot));

export const listSavedDisks = (dir: string, { volumeBytes = [] }: WithVolumes): DiskLocation[] =>
  volumeBytes.map((_bytes, slot) => volumeDisk(savedImage(dir, slot)));

/** Returns the same mounts with the images of the snapshot in `dir`. */
export const toSavedVolumes = (dir: string, volumes: readonly DriverVolume[]): DriverVolume[] =>
  volumes.map(({ mounts, ...volume }, slot) => ({
    ...volume,
    path: savedImage(dir, slot),
    // Files that the guest has deleted must not return from the image.
    ...(mounts && { mounts: mounts.map((mount) => ({ ...mount, fill: false })) }),
  }));

/** Links the sealed layers of the disks into the snapshot's folder. @returns a part of its record */
export async function saveVolumes(
  disks: LayeredDisks,
  sources: readonly DiskLocation[],
  dir: string,
): Promise<WithVolumes> {
  const volumeBytes = [];
  for (const [slot, source] of sources.entries()) {
    const saved = volumeDisk(savedImage(dir, slot));
    await disks.copySealed(source, saved);
    volumeBytes.push(readDisk(saved).sizeBytes);
  }
  return volumeBytes.length === 0 ? {} : { volumeBytes };
}

/**
 * Checks that the first volumes can take the place of the saved disks.
 * @returns the function that replaces their content; each volume keeps its size
 * @throws DamagedFile, Error
 */
export async function planVolumeRestore(
  disks: LayeredDisks,
  saved: readonly DiskLocation[],
  volumes: readonly DriverVolume[],
): Promise<() => Promise<void>> {
  const copies = saved.map((from, slot) => {
    const volume = volumes[slot];
    if (volume?.readOnly !== false)
      throw new Error(`the snapshot needs ${saved.length} writable volumes`);
    const to = volumeDisk(volume.path);
    const { sizeBytes } = readDisk(to);
    // A bundle could otherwise bring a larger volume than the quota has counted.
    if (readDisk(from).sizeBytes > sizeBytes)
      throw new Error(`the saved volume at ${volume.mountPath} is larger than described`);
    return { from, to, sizeBytes };
  });
  for (const disk of saved) await disks.check(disk);
  return async () => {
    for (const { from, to, sizeBytes } of copies)
      await disks.read(from, ({ files }) => disks.replace(to, { sizeBytes, files }));
  };
}

/**
 * A volume's content from before a rollback. It is in the folder of the old root disk, so the swap
 * of the sandbox's folders discards both in one step.
 */
const replacedDisk = (vmDir: string, slot: number): DiskLocation =>
  volumeDisk(join(vmDir, `replaced-${savedVolumeName(slot)}`));

/** Links the files of volumes that no VM writes into `vmDir`, for `undoVolumeRestore`. */
export async function keepReplacedVolumes(
  disks: LayeredDisks,
  volumes: readonly DriverVolume[],
  vmDir: string,
): Promise<void> {
  for (const [slot, { path }] of volumes.entries())
    await disks.read(volumeDisk(path), (disk) => disks.replace(replacedDisk(vmDir, slot), disk));
}

/** Gives the volumes the content that fits the root disk in `vmDir`, if a rollback has failed. */
export async function undoVolumeRestore(
  { hypervisor: { layeredDisks: disks }, log }: Pick<VmDeps, "hypervisor" | "log">,
  vmDir: string,
): Promise<void> {
  if (!existsSync(replacedDisk(vmDir, 0).dir)) return;
  const { sandboxId, volumes } = (await readVmRecord(vmDir))?.sandbox ?? {};
  // The first slot comes last, because it shows the next daemon that work is left.
  for (const [slot, { name, path }] of [...volumesFrom(vmDir, volumes).entries()].reverse()) {
    const replaced = replacedDisk(vmDir, slot);
    if (!existsSync(replaced.dir)) continue;
    await disks
      .read(replaced, (disk) => disks.replace(volumeDisk(path), disk))
      // Also after a failure: a later attempt could undo what the volume's next user has written.
      .finally(() => disks.remove(replaced))
      .catch((err: unknown) => {
        const fields = { sandbox_id: sandboxId, volume: name, err };
        log.warn("a volume may keep the snapshot's files after a failed rollback", fields);
      });
  }
}
