/**
 * The drives behind which a sandbox gets its volumes. `microvm` cannot add a device to a running
 * machine, and a restored machine must be the booted one. So each template boots with a few empty
 * drives, and a restore puts images behind them.
 */
import type { DriverVolume } from "../../../domain/index.ts";
import type { DiskLocation } from "../../disk/disk-folder.ts";
import { LayeredDisks, type OpenedDisk } from "../../disk/layered-disks.ts";
import { volumeDisk } from "../../disk/volume-images.ts";
import { toDriveNode, type Drive } from "./block-nodes.ts";

/** The drive's serial number, with which the names of its block nodes begin. */
export const driveName = (slot: number): string => `volume${slot}`;

/** The guest's flushes reach the disk: what its programs have synced survives a power cut. */
const toBlockNode = (name: string, volume: Drive | undefined) =>
  volume === undefined
    ? { "node-name": name, driver: "null-co", size: 0, "read-zeroes": true }
    : toDriveNode(name, volume, null, true);

/**
 * @param drives those with which the machine was booted
 * @param volumes at most as many
 */
export const driveArguments = (drives: readonly string[], volumes: readonly Drive[]): string[] =>
  drives.flatMap((_name, slot) => {
    const name = driveName(slot);
    const node = toBlockNode(name, volumes[slot]);
    const device = `virtio-blk-device,drive=${node["node-name"]},serial=${name}`;
    return ["-blockdev", JSON.stringify(node), "-device", device];
  });

/**
 * Starts a VM with its volumes, whose files stay in place until QEMU has opened them.
 * @param start must note the VM as the writer of the disks that it gets as its second argument
 * @throws DamagedFile, AppError volume_busy
 */
export async function withVolumeDrives<T>(
  disks: LayeredDisks,
  volumes: readonly DriverVolume[],
  start: (drives: readonly Drive[], written: readonly DiskLocation[]) => Promise<T>,
): Promise<T> {
  const opened: (OpenedDisk & Drive)[] = [];
  try {
    for (const { path, readOnly } of volumes) {
      const location = volumeDisk(path);
      await disks.check(location);
      opened.push(
        readOnly
          ? disks.open(location)
          : { ...(await disks.openToWrite(location)), dir: location.dir },
      );
    }
    return await start(
      opened,
      volumes.flatMap(({ path, readOnly }) => (readOnly ? [] : volumeDisk(path))),
    );
  } finally {
    for (const { release } of opened) release();
  }
}
