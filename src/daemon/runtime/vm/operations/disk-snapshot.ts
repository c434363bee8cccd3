/** Makes a snapshot of a running sandbox that has its files, but none of its processes. */
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { AppError, type DriverSnapshot, type GuestSpec } from "../../../../domain/index.ts";
import { snapshotLive, type LiveSandbox } from "../snapshots/live-snapshot.ts";
import { roomToGrow } from "../guests/machine-size.ts";
import type { RestoreDeps } from "../starts/restore.ts";
import { readSnapshot } from "../snapshots/snapshot.ts";
import { bootTemplate } from "../snapshots/template-boot.ts";

interface DiskSnapshot {
  readonly snapshotId: string;
  readonly dir: string;
  /** Folder for the sandbox's state, which exists only meanwhile. */
  readonly takenDir: string;
  readonly guest: GuestSpec;
}

/**
 * Boots the disk once, as for a template, so that sandboxes of the snapshot start as fast as
 * others.
 * @throws AppError snapshot_failed, or the signal's reason
 */
export async function snapshotDisk(
  deps: RestoreDeps,
  live: LiveSandbox,
  { snapshotId, dir, takenDir, guest }: DiskSnapshot,
): Promise<DriverSnapshot> {
  const { hypervisor, signal, onStep } = live;
  const taken = await snapshotLive(live, { snapshotId, dir: takenDir, sync: true });
  try {
    if (taken.unsynced !== undefined) throw new Error(taken.unsynced);
    const assets = await hypervisor.assets();
    const booted = await bootTemplate({
      ...deps,
      templateId: taken.templateId,
      rootfsPath: (await readSnapshot(taken)).rootfsPath,
      overlays: { paths: [join(takenDir, hypervisor.format.diskFile)], mode: "copy" },
      guest,
      maxSize: live.record.origin && roomToGrow(live.record.origin),
      dir,
      assets,
      versions: hypervisor.snapshotVersions({ ...assets.versions, extra: {} }),
      signal,
      onLog: () => undefined,
      onStep,
    });
    return { ...booted, snapshotId, timings: { ...booted.timings, ...taken.timings } };
  } catch (cause) {
    signal.throwIfAborted();
    const what = `the files of sandbox ${live.record.sandbox.sandboxId} could not be snapshotted`;
    throw new AppError("snapshot_failed", what, { cause });
  } finally {
    await rm(takenDir, { recursive: true, force: true });
  }
}
