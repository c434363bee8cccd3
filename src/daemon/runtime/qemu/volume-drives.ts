/**
 * The drives behind which a sandbox gets its volumes. `microvm` cannot add a device to a running
 * machine, and a restored machine must be the booted one. So each template boots with a few empty
 * drives, and a restore puts images behind them.
 */
import type { DriverVolume } from "../../../domain/index.ts";

/** Too cheap to be measured at a boot or restore. The machine has eight places, and uses four. */
const SPARE_DRIVES = 3;

/** A new template's drives. Their names in the guest are known when it has booted. */
export const NEW_DRIVES: readonly string[] = Array.from({ length: SPARE_DRIVES }, () => "");

/** Block node and serial number of the drive. */
export const driveName = (slot: number): string => `volume${slot}`;

const toBlockNode = (volume: DriverVolume | undefined): object =>
  volume === undefined
    ? { driver: "null-co", size: 0, "read-zeroes": true }
    : {
        driver: "raw",
        "read-only": volume.readOnly,
        discard: "unmap",
        // The guest's flushes reach the disk: what its programs have synced survives a power cut.
        cache: { direct: false, "no-flush": false },
        file: { driver: "file", filename: volume.path, discard: "unmap" },
      };

/**
 * @param drives those with which the machine was booted
 * @param volumes at most as many
 */
export const driveArguments = (
  drives: readonly string[],
  volumes: readonly DriverVolume[],
): string[] =>
  drives.flatMap((_name, slot) => {
    const name = driveName(slot);
    const node = { "node-name": name, ...toBlockNode(volumes[slot]) };
    const device = `virtio-blk-device,drive=${name},serial=${name}`;
    return ["-blockdev", JSON.stringify(node), "-device", device];
  });
