/** Makes a snapshot for one start, in place of a snapshot whose memory is not to be used. */
import {
  AppError,
  type DriverSnapshot,
  type WithSpace,
  errorText,
  getArchitecture,
  isAppError,
  toGuestSize,
} from "../../../domain/index.ts";
import { hasOwnCommand } from "../../agent/mount-gate.ts";
import { toSavedVolumes } from "../folders/saved-volumes.ts";
import { snapshotIds } from "../folders/snapshot-folders.ts";
import { readSnapshot } from "../folders/snapshot-record.ts";
import { toIdleGuest } from "../folders/stopped-disk.ts";
import { snapshotDisk } from "../folders/vm-folder.ts";
import { roomToGrow } from "../guests/machine-size.ts";
import { listServedPaths } from "../guests/volumes.ts";
import type { Supervisor } from "../supervision/supervisor.ts";
import type { BaseSnapshots } from "./base-snapshots.ts";
import { isSpaceRefusal } from "./boot-space.ts";
import type { RestoreInput } from "./restore.ts";
import { findSizeClass } from "./size-classes.ts";
import { startAndSave } from "./template-start.ts";

const ignore = (): void => undefined;

/**
 * An image only links a base snapshot where the host can have one. A disk is started and saved.
 * @param options.dir folder for the new snapshot, which the caller removes
 * @returns with `isGated` if the saved command waits for the sandbox's mounts
 * @throws AppError restore_failed, driver_unavailable, guest_assets_missing; the signal's reason
 */
export async function replaceMemory(
  vms: Supervisor,
  bases: BaseSnapshots,
  { sandboxId, snapshot, guest, sizing, isIdle, from, volumes = [], servedPaths }: RestoreInput,
  {
    dir,
    signal,
    withSpace,
  }: { dir: string; signal: AbortSignal; withSpace?: WithSpace | undefined },
): Promise<DriverSnapshot & { readonly isGated?: boolean }> {
  const deps = await vms.restoreDeps();
  const architecture = getArchitecture(guest);
  const assets = await deps.hypervisor.assets(architecture);
  try {
    const { machine, rootfsPath, volumeBytes = [] } = await readSnapshot(snapshot);
    const image = { templateId: snapshot.templateId, rootfsPath, dir };
    const size = toGuestSize(guest);
    const maxSize = sizing?.max ?? roomToGrow(machine);
    const sizeClass =
      from === "image" ? findSizeClass(size, maxSize ?? size, volumes.length) : undefined;
    try {
      if (sizeClass !== undefined)
        return await bases.link(
          { ...image, sizeClass, architecture, memoryMib: size.memoryMib },
          { signal, withSpace },
        );
    } catch (error) {
      if (!isAppError(error, "size_unavailable")) throw error;
    }
    const began = deps.clock.monotonic();
    const disk = from === "disk" ? snapshotDisk(snapshot.dir) : undefined;
    if (disk !== undefined) await deps.hypervisor.layeredDisks.check(disk);
    const savedCount = disk === undefined ? 0 : volumeBytes.length;
    if (volumes.length < savedCount) throw new Error(`the snapshot needs ${savedCount} volumes`);
    const lacksMounts =
      volumes.length > savedCount || listServedPaths({ guest, servedPaths }).length > 0;
    const isGated = lacksMounts && isIdle !== true && hasOwnCommand(guest);
    const booted = await startAndSave(bases, {
      ...deps,
      ...image,
      sandboxId,
      disk,
      guest: isIdle === true ? toIdleGuest(guest) : guest,
      isGated,
      maxSize,
      volumes: toSavedVolumes(snapshot.dir, volumes.slice(0, savedCount)),
      volumeCount: volumes.length,
      assets,
      signal,
      onLog: ignore,
      onStep: ignore,
      changes: vms.startChanges.find(sandboxId),
      watchDisk: vms.disks.watchBoot({ sandboxId }),
      withSpace,
      isIdle: isIdle === true,
    });
    const timings = { boot_ms: Math.round(deps.clock.monotonic() - began) };
    return { ...booted, ...snapshotIds(snapshot), timings, isGated };
  } catch (cause) {
    signal.throwIfAborted();
    if (isSpaceRefusal(cause)) throw cause;
    const what = `sandbox ${sandboxId} could not be booted: ${errorText(cause)}`;
    throw new AppError("restore_failed", what, { meta: isAppError(cause) ? cause.meta : {} });
  }
}
