/** Turns a running sandbox into a snapshot: saves its VM, and publishes the files. */
import { rm } from "node:fs/promises";
import { explainFailure, isAppError, type DriverSnapshot } from "../../../domain/index.ts";
import { readGuestPosition } from "../../agent/command-log.ts";
import { createDiskFolder } from "../../disk/disk-folder.ts";
import { toSealedPart } from "../../disk/layered-disks.ts";
import { saveVolumes } from "../folders/saved-volumes.ts";
import { resetFolder, roundTiming, workFolder } from "../folders/snapshot-folders.ts";
import {
  snapshotDisk,
  toSnapshotRecord,
  vmDisk,
  type BackingSnapshot,
} from "../folders/vm-folder.ts";
import { SYNC_TIMEOUT_MS, syncGuest } from "../guests/guest-sync.ts";
import { findKernelNote } from "../guests/kernel-note.ts";
import { ProgramHold, type HoldPolicy } from "../guests/program-hold.ts";
import type { SaveHold, SaveTimings, WrittenDisk } from "../hypervisor.ts";
import type { LiveSandbox } from "../supervision/supervisor.ts";
import { publishSnapshot } from "../folders/snapshot-record.ts";
import {
  recordsRunningVersions,
  supportsConnections,
  syncWithoutConnection,
} from "../../old-guests/index.ts";

/**
 * The sandbox keeps running in any case.
 * @param input.dir final folder of the snapshot, which is first made under a temporary name
 * @param input.sync whether to ask the guest to flush its filesystems first
 * @param input.savesVolumes makes `volumes` a part of the snapshot
 * @throws AppError snapshot_failed, or the signal's reason
 */
export async function snapshotLive(
  live: LiveSandbox,
  {
    snapshotId,
    dir,
    sync,
    volumes = [],
    savesVolumes = false,
    reclaimsCache = false,
    keepsPacks = false,
    holdPolicy,
  }: { snapshotId: string; dir: string; savesVolumes?: boolean; holdPolicy: HoldPolicy } & Pick<
    SaveOptions,
    "sync" | "volumes" | "reclaimsCache" | "keepsPacks"
  >,
): Promise<DriverSnapshot> {
  const { record, clock, signal, hypervisor } = live;
  const { origin: backing } = record;
  const began = clock.monotonic();
  const work = workFolder(dir);
  await resetFolder(work);
  try {
    signal.throwIfAborted();
    const hold = createHold(live, holdPolicy);
    let logPosition = 0;
    const saved = await saveVm(live, backing, {
      to: work,
      sync,
      volumes,
      hold,
      reclaimsCache,
      keepsPacks,
      staySuspended: false,
      async beforeSuspend() {
        logPosition = await readGuestPosition(live.vm.dir);
      },
    });
    signal.throwIfAborted();
    const [disks, kept] = [hypervisor.layeredDisks, savesVolumes ? volumes : []];
    for (const volume of kept) await disks.seal(volume, { isWritten: true, signal });
    const described = { ...toSnapshotRecord(backing), ...(await saveVolumes(disks, kept, work)) };
    const bytes = await publishSnapshot(hypervisor, work, dir, { ...described, logPosition });
    return {
      templateId: record.sandbox.templateId,
      snapshotId,
      driver: hypervisor.format.driver,
      dir,
      versions: await readVersions(live),
      bytes,
      ...(saved.unsynced === "" ? {} : { unsynced: saved.unsynced }),
      timings: {
        pause_ms: roundTiming(saved.pauseMs),
        live_ms: roundTiming(saved.liveMs),
        total_ms: roundTiming(clock.monotonic() - began),
      },
    };
  } catch (cause) {
    await rm(work, { recursive: true, force: true });
    if (signal.aborted) throw signal.reason;
    const what = `sandbox ${record.sandbox.sandboxId} could not be snapshotted`;
    const why = isAppError(cause, "snapshot_failed") ? `: ${cause.message}` : "";
    throw explainFailure("snapshot_failed", what + why, cause);
  } finally {
    await settleDisks(live, [vmDisk(live.vm.dir), ...volumes]);
  }
}

/**
 * Returns the versions with which the VM runs.
 * @throws AppError driver_unavailable if its record lacks them, while no VM can be started
 */
export async function readVersions({ record: { origin }, hypervisor }: LiveSandbox) {
  if (recordsRunningVersions(origin.versions)) return origin.versions;
  return (await hypervisor.launcher()).restoreVersions(origin.versions, origin);
}

export function createHold(live: LiveSandbox, policy: HoldPolicy): ProgramHold {
  const log = live.log.child({ sandbox_id: live.record.sandbox.sandboxId });
  return new ProgramHold({ ...live, log }, policy);
}

interface SaveOptions {
  readonly to: string;
  readonly sync: boolean;
  readonly staySuspended: boolean;
  /** The caller ends it if it resumes a guest that has stayed suspended. */
  readonly hold: ProgramHold;
  /** The guest is suspended already, and cannot be asked anything. */
  readonly isSuspended?: boolean;
  /** Leaves out the cold cache of files. A state that many sandboxes share is faster with it. */
  readonly reclaimsCache?: boolean;
  /** See `Vm.save`. */
  readonly keepsPacks?: boolean;
  /** Begins and ends `hold`, with more steps. */
  readonly saveHold?: SaveHold;
  /** Volumes that get new overlays at the same moment. The caller may seal them. */
  readonly volumes?: readonly WrittenDisk[];
  /** Called after the guest has flushed. */
  readonly beforeSuspend?: () => Promise<void>;
}

/** Saves memory, devices and disk as of one moment into the folder `to`. */
export async function saveVm(
  live: LiveSandbox,
  backing: BackingSnapshot,
  {
    to,
    sync,
    staySuspended,
    hold,
    saveHold = hold,
    beforeSuspend,
    volumes = [],
    isSuspended = false,
    reclaimsCache = false,
    keepsPacks = false,
  }: SaveOptions,
): Promise<SaveTimings & { readonly unsynced: string }> {
  const [disks, disk] = [live.hypervisor.layeredDisks, vmDisk(live.vm.dir)];
  // A state with a disk that cannot be opened would be of no use.
  await disks.check(disk);
  const { sandboxId } = live.record.sandbox;
  let unsynced = "";
  const timings = await live.vm.save({
    to,
    disks: [disk, ...volumes],
    digests: live.hypervisor.memoryDigests,
    staySuspended,
    keepsPacks,
    hold: saveHold,
    async beforeSuspend() {
      if (sync) unsynced = await flushGuest(live, backing.versions.agent_version);
      await hold.prepare(backing.versions.agent_version);
      if (reclaimsCache) await live.caches.reclaimForSave(sandboxId, !staySuspended, live.signal);
      const agent = isSuspended ? undefined : await live.agents.findReady(sandboxId);
      const kernelNote = await findKernelNote(live.vm, agent);
      await beforeSuspend?.();
      return { kernelNote };
    },
    signal: live.signal,
    onStep: live.onStep,
  });
  live.onStep(`the guest was paused for ${roundTiming(timings.pauseMs)} ms; sealing its disk`);
  await disks.seal(disk, { isWritten: true, signal: live.signal });
  await disks.read(disk, (sealed) => createDiskFolder(snapshotDisk(to).dir, toSealedPart(sealed)));
  return { ...timings, unsynced };
}

/** A failure is only logged: the guest has its data all the same, and `compact` tries again. */
export async function settleDisks(
  { vm, record, log, noteDiskChange }: LiveSandbox,
  disks: readonly WrittenDisk[],
): Promise<void> {
  for (const disk of disks) {
    await vm.drives.settle(disk).catch((error: unknown) => {
      const fields = { sandbox_id: record.sandbox.sandboxId, err: error };
      log.warn("a sandbox's VM did not get the new layers of a disk", fields);
    });
  }
  noteDiskChange();
}

/** Returns a blank, or the reason why the guest did not flush. */
export async function flushGuest(live: LiveSandbox, agentVersion: string): Promise<string> {
  const { clock, onStep } = live;
  const began = clock.monotonic();
  const unsynced = supportsConnections(agentVersion)
    ? await syncGuest(live)
    : await syncWithoutConnection({ ...live, agentVersion }, SYNC_TIMEOUT_MS);
  const took = Math.round(clock.monotonic() - began);
  onStep(unsynced === "" ? `the guest flushed its filesystems in ${took} ms` : unsynced);
  return unsynced;
}
