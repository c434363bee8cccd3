/** Takes a snapshot of a running sandbox: with its processes, or only of its files. */
import { rm } from "node:fs/promises";
import { join } from "node:path";
import {
  type DriverSnapshot,
  type GuestSpec,
  type RuntimeDriver,
  explainFailure,
  getArchitecture,
} from "../../../domain/index.ts";
import { toSavedVolumes } from "../folders/saved-volumes.ts";
import { workFolder } from "../folders/snapshot-folders.ts";
import { snapshotDisk } from "../folders/vm-folder.ts";
import { roomToGrow } from "../guests/machine-size.ts";
import { listWrittenVolumes, refuseVolumes, type WrittenVolume } from "../guests/volumes.ts";
import { readVersions, snapshotLive } from "../snapshots/live-snapshot.ts";
import { readSnapshot } from "../folders/snapshot-record.ts";
import type { BaseSnapshots } from "../starts/base-snapshots.ts";
import { startAndSave } from "../starts/template-start.ts";
import type { RestoreDeps, WatchBoot } from "../hypervisor.ts";
import type { LiveSandbox, Supervisor } from "../supervision/supervisor.ts";

export function snapshotSandbox(
  vms: Supervisor,
  bases: BaseSnapshots,
  ...[input, options]: Parameters<RuntimeDriver["snapshotSandbox"]>
): Promise<DriverSnapshot> {
  const { sandboxId, snapshotId, dir, sync = false, boot: guest, savedVolumes = [] } = input;
  const takenDir = join(vms.deps.sandboxesDir, `.disk-${sandboxId}`);
  const take = (live: LiveSandbox) => {
    const { sandbox } = live.record;
    const volumes = listWrittenVolumes(live.vm.dir, sandbox).filter(
      ({ name }, slot) => name === savedVolumes[slot],
    );
    if (input.isNeverRestored !== true && volumes.length !== sandbox.volumes?.length)
      refuseVolumes(sandbox);
    return vms.work.during([workFolder(dir), takenDir, workFolder(takenDir)], async () => {
      try {
        if (guest !== undefined) {
          const watchDisk = vms.disks.watchBoot({ sandboxId });
          const wanted = { snapshotId, dir, takenDir, guest, watchDisk, volumes };
          return await snapshotFiles(await vms.restoreDeps(), bases, live, wanted);
        }
        // Fails before the guest is suspended.
        await readVersions(live);
        const holdPolicy = input.isNeverRestored === true ? "none" : "required";
        const wanted = { snapshotId, dir, sync, volumes, savesVolumes: true, holdPolicy } as const;
        return await snapshotLive(live, wanted);
      } finally {
        // The guest's clock stood still while it was suspended.
        vms.clocks.soon(sandboxId);
      }
    });
  };
  return vms.withLive(sandboxId, take, options);
}

interface DiskSnapshot {
  readonly snapshotId: string;
  readonly dir: string;
  /** Folder for the sandbox's state, which exists only meanwhile. */
  readonly takenDir: string;
  readonly guest: GuestSpec;
  readonly watchDisk: WatchBoot;
  readonly volumes: readonly WrittenVolume[];
}

/**
 * Starts the disk once, as for a template, so that sandboxes of the snapshot start as fast as
 * others.
 * @throws AppError snapshot_failed, or the signal's reason
 */
async function snapshotFiles(
  deps: RestoreDeps,
  bases: BaseSnapshots,
  live: LiveSandbox,
  { snapshotId, dir, takenDir, guest, watchDisk, volumes }: DiskSnapshot,
): Promise<DriverSnapshot> {
  const { hypervisor, signal, onStep } = live;
  const taken = await snapshotLive(live, {
    snapshotId,
    dir: takenDir,
    sync: true,
    volumes,
    savesVolumes: true,
    holdPolicy: "none",
  });
  try {
    if (taken.unsynced !== undefined) throw new Error(taken.unsynced);
    const assets = await hypervisor.assets(getArchitecture(guest));
    const booted = await startAndSave(bases, {
      ...deps,
      templateId: taken.templateId,
      rootfsPath: (await readSnapshot(taken)).rootfsPath,
      disk: snapshotDisk(takenDir),
      volumes: toSavedVolumes(takenDir, volumes),
      volumeCount: volumes.length,
      guest,
      maxSize: roomToGrow(live.record.origin),
      dir,
      assets,
      signal,
      onLog: () => undefined,
      onStep,
      watchDisk,
      // The caller has reserved the space.
      withSpace: undefined,
    });
    return { ...booted, snapshotId, timings: { ...booted.timings, ...taken.timings } };
  } catch (cause) {
    signal.throwIfAborted();
    const what = `the files of sandbox ${live.record.sandbox.sandboxId} could not be snapshotted`;
    throw explainFailure("snapshot_failed", what, cause);
  } finally {
    await rm(takenDir, { recursive: true, force: true });
  }
}
