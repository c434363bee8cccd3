/** Copies and grows the volumes of running sandboxes. */
import { AppError, errorText, withTimeLimit, type DriverVolumes } from "../../../domain/index.ts";
import { growFileSystem } from "../../agent/guest-volumes.ts";
import { LayeredDisks } from "../../disk/layered-disks.ts";
import { readSuperblock } from "../../disk/superblock.ts";
import { volumeDisk } from "../../disk/volume-images.ts";
import { readSnapshot } from "../folders/snapshot-record.ts";
import { syncGuest } from "../guests/guest-sync.ts";
import { listWrittenVolumes } from "../guests/volumes.ts";
import type { WrittenDisk } from "../hypervisor.ts";
import { settleDisks } from "../snapshots/live-snapshot.ts";
import type { LiveSandbox, Supervisor } from "../supervision/supervisor.ts";
import { toGuestLimit } from "../guest-limit.ts";

const BLOCK_BYTES = 4_096;
/** Under emulation on a busy host, 200 GiB take many seconds. */
const GROW_MS = 120_000;

/** @returns the disk's size, unless its file system is known to fill it */
const findGrownSize = (disks: LayeredDisks, volume: WrittenDisk): Promise<number | undefined> =>
  disks.read(volume, async (disk) => {
    const used = (await readSuperblock(disks.deps, disk))?.sizeBytes ?? 0;
    return used < disk.sizeBytes ? disk.sizeBytes : undefined;
  });

/** @throws AppError sandbox_unavailable, driver_unavailable */
async function growVolumes({
  record,
  vm,
  hypervisor,
  connect,
  clock,
  signal,
}: LiveSandbox): Promise<void> {
  for (const volume of listWrittenVolumes(vm.dir, record.sandbox)) {
    const bytes = await findGrownSize(hypervisor.layeredDisks, volume);
    if (bytes === undefined) continue;
    await vm.drives.resize(volume, bytes);
    const blocks = Math.floor(bytes / BLOCK_BYTES);
    const growing = connect().then((agent) => growFileSystem(agent, volume, blocks));
    const what = `grow the volume ${volume.name}`;
    await withTimeLimit(growing, toGuestLimit(what, { clock, signal, ms: GROW_MS }));
  }
}

/** For a guest that has just started or resumed. Its volumes work with their earlier sizes, too. */
export const growOrWarn = (live: LiveSandbox): Promise<void> =>
  growVolumes(live).catch((error: unknown) => {
    const fields = { sandbox_id: live.record.sandbox.sandboxId, reason: errorText(error) };
    live.log.warn("a sandbox did not get the new size of a volume", fields);
  });

/** Seals all that the guest has written to a disk so far. The guest is not suspended for that. */
export async function sealWritten(
  live: LiveSandbox,
  disk: WrittenDisk,
  { keepsFlatFiles = false } = {},
): Promise<void> {
  const { vm, hypervisor, signal } = live;
  try {
    const switchOverlay = await vm.drives.prepareSwitch([disk]);
    await switchOverlay();
    await hypervisor.layeredDisks.seal(disk, { isWritten: true, keepsFlatFiles, signal });
  } finally {
    await settleDisks(live, [disk]);
  }
}

export const createLiveVolumes = (vms: Supervisor): DriverVolumes => ({
  areSavedIn: async (snapshot) =>
    (await readSnapshot(snapshot).catch(() => undefined))?.volumeBytes !== undefined,
  grow: (sandboxId) => vms.withLive(sandboxId, growVolumes),
  capture: (sandboxId, { name, to }) =>
    vms.withLive(sandboxId, async (live) => {
      const { record, vm, signal } = live;
      try {
        const volume = listWrittenVolumes(vm.dir, record.sandbox).find(
          (volume) => volume.name === name,
        );
        if (volume === undefined) throw new Error("it does not have the volume");
        const unsynced = await syncGuest(live);
        if (unsynced !== "") throw new Error(unsynced);
        await sealWritten(live, volume);
        await live.hypervisor.layeredDisks.copySealed(volume, volumeDisk(to));
      } catch (error) {
        signal.throwIfAborted();
        const what = `volume ${name} could not be copied from sandbox ${sandboxId}`;
        throw new AppError("snapshot_failed", `${what}: ${errorText(error)}`);
      }
    }),
});
