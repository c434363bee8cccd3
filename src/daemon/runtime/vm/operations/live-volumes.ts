/** Copies and grows the volumes of running sandboxes. */
import { open } from "node:fs/promises";
import { AppError, errorText, untilAborted, type DriverVolumes } from "../../../../domain/index.ts";
import { growFileSystem } from "../../agent/guest-volumes.ts";
import { volumesFrom } from "../folders/data-paths.ts";
import { syncGuest } from "../guests/guest-sync.ts";
import type { LiveSandbox, Supervisor } from "../supervision/supervisor.ts";
import { within } from "../within.ts";

const BLOCK_BYTES = 4_096;
/** Under emulation on a busy host, 200 GiB take many seconds. */
const GROW_MS = 120_000;

/** @returns the image's size, unless its file system is known to fill it */
async function findGrownSize(path: string): Promise<number | undefined> {
  const file = await open(path, "r");
  try {
    // The superblock's count of blocks. Its upper half is 0 below 16 TiB.
    const { buffer } = await file.read(Buffer.alloc(4), 0, 4, 1_024 + 4);
    const { size } = await file.stat();
    return buffer.readUInt32LE() * BLOCK_BYTES < size ? size : undefined;
  } finally {
    await file.close();
  }
}

/** @throws AppError sandbox_unavailable, driver_unavailable */
async function growVolumes({ record, vm, connect, clock, signal }: LiveSandbox): Promise<void> {
  for (const [slot, volume] of volumesFrom(vm.dir, record.sandbox.volumes).entries()) {
    const bytes = volume.readOnly ? undefined : await findGrownSize(volume.path);
    if (bytes === undefined) continue;
    await vm.resizeVolume(slot, bytes);
    const blocks = Math.floor(bytes / BLOCK_BYTES);
    const growing = connect().then((agent) => growFileSystem(agent, volume, blocks));
    const what = `grow the volume ${volume.name}`;
    await within(growing, { clock, signal, limitMs: GROW_MS, what });
  }
}

/** For a guest that has just started or resumed. Its volumes work with their earlier sizes, too. */
export const growOrWarn = (live: LiveSandbox): Promise<void> =>
  growVolumes(live).catch((error: unknown) => {
    const fields = { sandbox_id: live.record.sandbox.sandboxId, reason: errorText(error) };
    live.log.warn("a sandbox did not get the new size of a volume", fields);
  });

export const createLiveVolumes = (vms: Supervisor): DriverVolumes => ({
  grow: (sandboxId) => vms.withLive(sandboxId, growVolumes),
  capture: (sandboxId, { name, to, copy }) =>
    vms.withLive(sandboxId, async (live) => {
      const { record, vm, signal } = live;
      try {
        const slot = (record.sandbox.volumes ?? []).findIndex((one) => one.name === name);
        if (slot < 0) throw new Error("it does not have the volume");
        const unsynced = await syncGuest(live);
        if (unsynced !== "") throw new Error(unsynced);
        await vm.settleDisk();
        await vm.captureVolume({ slot, to, copy: () => untilAborted(copy(), signal) });
      } catch (error) {
        signal.throwIfAborted();
        const what = `volume ${name} could not be copied from sandbox ${sandboxId}`;
        throw new AppError("snapshot_failed", `${what}: ${errorText(error)}`);
      }
    }),
});
