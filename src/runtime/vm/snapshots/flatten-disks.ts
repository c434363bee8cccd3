/** Turns the layered disks of a data folder into one file for each disk. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { LAYERS_SUFFIX } from "../../../domain/index.ts";
import { isAlive } from "../../../system/processes/process-id.ts";
import { DISK_INDEX, OVERLAYS, type DiskLocation } from "../../disk/disk-folder.ts";
import { flattenInPlace } from "../../disk/disk-transfer.ts";
import { LayeredDisks } from "../../disk/layered-disks.ts";
import { volumeDisk } from "../../disk/volume-images.ts";
import { foldersIn } from "../folders/sandbox-folders.ts";
import { isWorkFolder } from "../folders/snapshot-folders.ts";
import { flattenSnapshotFolder } from "../folders/snapshot-record.ts";
import {
  PAUSED,
  VM_RECORD,
  hasSavedMemory,
  readVmRecord,
  snapshotDisk,
  vmDisk,
} from "../folders/vm-folder.ts";
import { listWrittenVolumes } from "../guests/volumes.ts";

/** Lists the sandboxes whose VM writes to a layered disk, which only a pause or a stop ends. */
export async function listLayeredVms(dataDir: string): Promise<string[]> {
  const ids: string[] = [];
  for (const id of await foldersIn(join(dataDir, "sandboxes"))) {
    const dir = join(dataDir, "sandboxes", id);
    const record = await readVmRecord(dir);
    if (record === undefined || !(await isAlive(record.process))) continue;
    if (
      [vmDisk(dir), ...listWrittenVolumes(dir, record.sandbox)].some((disk) => existsSync(disk.dir))
    )
      ids.push(id);
  }
  return ids;
}

async function* listDisks(disks: LayeredDisks, dataDir: string, signal: AbortSignal) {
  const list = async (parent: string) =>
    (await foldersIn(join(dataDir, parent))).flatMap((name) =>
      name.startsWith(".") || isWorkFolder(name) ? [] : join(dataDir, parent, name),
    );
  const ofSnapshot = (dir: string) => ({
    ...snapshotDisk(dir),
    flatten: () => flattenSnapshotFolder(disks, dir, signal),
  });
  const ofDisk = (disk: DiskLocation) => ({
    ...disk,
    flatten: () => flattenInPlace(disks, disk, { signal }),
  });
  for (const parent of ["templates", "snapshots", "builds", "sandboxes/.bases"])
    yield* (await list(parent)).map(ofSnapshot);
  for (const dir of await list("sandboxes")) {
    if (await hasSavedMemory(dir)) yield ofSnapshot(join(dir, PAUSED));
    else if (existsSync(join(dir, VM_RECORD))) yield ofDisk(vmDisk(dir));
  }
  for (const dir of [...(await list("volumes")), ...(await list("volume-snapshots"))]) {
    if (dir.endsWith(`.ext4${LAYERS_SUFFIX}`))
      yield ofDisk(volumeDisk(dir.slice(0, -LAYERS_SUFFIX.length)));
  }
}

/**
 * No daemon may use the data folder, and `listLayeredVms` must be empty.
 * @returns for each disk that had layers its folder, and the error if it still has them
 */
export async function* flattenDataFolder(
  disks: LayeredDisks,
  dataDir: string,
  signal: AbortSignal,
): AsyncGenerator<{ readonly dir: string; readonly error?: unknown }> {
  for await (const { dir, flatten } of listDisks(disks, dataDir, signal)) {
    // Another driver may have a file or folder of that name.
    if (![OVERLAYS, DISK_INDEX].some((name) => existsSync(join(dir, name)))) continue;
    const result = await flatten().then(
      () => ({ dir }),
      (error: unknown) => ({ dir, error }),
    );
    signal.throwIfAborted();
    yield result;
  }
}
