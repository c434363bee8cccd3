/** Takes a snapshot of a running sandbox's root disk, which starts from the host's base snapshot. */
import {
  type DriverSnapshot,
  type RuntimeDriver,
  type WithSpace,
  explainFailure,
  getArchitecture,
  untilAborted,
} from "../../../domain/index.ts";
import { flushRootDisk } from "../../agent/root-disk.ts";
import { measureFiles, readDisk } from "../../disk/disk-folder.ts";
import { workFolder } from "../folders/snapshot-folders.ts";
import { snapshotDisk, vmDisk } from "../folders/vm-folder.ts";
import { hasOfflineMemory } from "../guests/machine-size.ts";
import { settleDisks } from "../snapshots/live-snapshot.ts";
import type { BaseSnapshots } from "../starts/base-snapshots.ts";
import { findTemplateClass } from "../starts/size-classes.ts";
import { isSpaceRefusal } from "../starts/boot-space.ts";
import type { LiveSandbox, Supervisor } from "../supervision/supervisor.ts";

type Arguments = Parameters<NonNullable<RuntimeDriver["snapshotDisk"]>>;

export function snapshotSandboxDisk(
  vms: Supervisor,
  bases: BaseSnapshots,
  ...[input, options]: Arguments
): Promise<DriverSnapshot | undefined> {
  const take = (live: LiveSandbox) =>
    vms.work.during([workFolder(input.dir)], () =>
      sealAndLink(live, bases, input, options?.withSpace),
    );
  return vms.withLive(input.sandboxId, take, options);
}

async function sealAndLink(
  live: LiveSandbox,
  bases: BaseSnapshots,
  { sandboxId, snapshotId, dir, guest, isLast }: Arguments[0],
  withSpace: WithSpace | undefined,
): Promise<DriverSnapshot | undefined> {
  const { vm, record, hypervisor, clock, signal } = live;
  const sizeClass = findTemplateClass(guest);
  // A guest that has booted by itself has all of its memory online.
  if (sizeClass === undefined || !hasOfflineMemory(record.origin)) return undefined;
  const disk = vmDisk(vm.dir);
  try {
    const flushing = live
      .connect()
      .then((connection) => flushRootDisk(connection, { makesReadOnly: isLast, clock, signal }));
    await untilAborted(flushing, signal);
    const switchDisks = await vm.drives.prepareSwitch([disk]);
    await switchDisks();
    await hypervisor.layeredDisks.seal(disk, { isWritten: true, signal });
    const image = {
      templateId: snapshotId,
      rootfsPath: record.origin.rootfsPath,
      architecture: getArchitecture(guest),
      memoryMib: guest.memoryMib,
    };
    const linked = await bases.link(
      { ...image, sizeClass, disk, isWritten: true, dir },
      { signal, withSpace },
    );
    return { ...linked, bytes: linked.bytes + measureFiles(readDisk(snapshotDisk(dir)).files) };
  } catch (cause) {
    signal.throwIfAborted();
    if (isSpaceRefusal(cause)) throw cause;
    const what = `the disk of sandbox ${sandboxId} could not be snapshotted`;
    throw explainFailure("snapshot_failed", what, cause);
  } finally {
    if (!isLast) await settleDisks(live, [disk]);
  }
}
