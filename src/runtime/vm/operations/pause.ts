/**
 * Pauses sandboxes. A pause saves memory, devices and disk while the guest is suspended, after
 * which its process can end.
 */
import { mkdir, rename, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { explainFailure, type DriverSandbox } from "../../../domain/index.ts";
import { flushDisk, isOverlay, readDisk } from "../../disk/disk-folder.ts";
import { flush, workFolder } from "../folders/snapshot-folders.ts";
import { checkSandboxDisk } from "../folders/stopped-disk.ts";
import {
  PAUSED,
  PAUSED_DISK,
  UNFLUSHED_VOLUMES,
  findSandboxDisk,
  flushVmRecord,
  tidyPaused,
  toSnapshotRecord,
  vmDisk,
} from "../folders/vm-folder.ts";
import { endProcess } from "../../../system/processes/process-id.ts";
import { listWrittenVolumes } from "../guests/volumes.ts";
import type { SaveHold, WrittenDisk } from "../hypervisor.ts";
import { createHold, flushGuest, saveVm, settleDisks } from "../snapshots/live-snapshot.ts";
import { completeSnapshot } from "../folders/snapshot-record.ts";
import type { LiveSandbox, OperationOptions, Supervisor } from "../supervision/supervisor.ts";

/** Saves a sandbox by `save`, and ends its process. */
export function pauseSandbox(
  vms: Supervisor,
  sandboxId: string,
  options: Pick<OperationOptions, "signal" | "thaw">,
  save: (live: LiveSandbox) => Promise<void>,
): Promise<DriverSandbox> {
  const { running, agents, exits } = vms;
  const pause = async (live: LiveSandbox) => {
    const { record, hypervisor, clock, log } = live;
    const began = clock.monotonic();
    await save(live);
    // The VM exits now; do not report the sandbox as stopped.
    exits.forget(sandboxId);
    const own = running.get(sandboxId)?.own;
    await agents.park(sandboxId, () => endProcess(record.process, clock));
    own?.close();
    running.delete(sandboxId);
    await tidyPaused(hypervisor.format, running.folder(sandboxId)).catch((error: unknown) => {
      const fields = { sandbox_id: sandboxId, err: error };
      log.warn("files that a paused sandbox does not need could not be removed", fields);
    });
    await sealPaused(live);
    const { pid: _exited, ...sandbox } = record.sandbox;
    return { ...sandbox, timings: { pausing_ms: Math.round(clock.monotonic() - began) } };
  };
  return vms.withLive(sandboxId, pause, options);
}

/** Seals the overlay that a pause without memory leaves. After a failure, `compact` does that. */
async function sealPaused({ vm, hypervisor, signal, noteDiskChange }: LiveSandbox): Promise<void> {
  await findSandboxDisk(vm.dir)
    .then((disk) => hypervisor.layeredDisks.seal(disk, { signal, keepsFlatFiles: true }))
    .catch(() => undefined);
  noteDiskChange();
}

/**
 * Holds the programs of a suspended guest. The agent gets all requests before the guest runs, so the
 * programs run for no longer than it takes to read them, however slow the daemon is.
 */
const holdSuspended = (
  { vm, clock }: LiveSandbox,
  programs: SaveHold,
  holdConnection: () => Promise<void>,
): SaveHold => ({
  async begin() {
    const holding = holdConnection();
    // The connection's request must be sent first, because a held guest reads nothing more.
    await Promise.race([holding, clock.sleep(0)]);
    await Promise.all([holding, programs.begin(), vm.resume()]);
  },
  check: () => programs.check(),
  end: () => programs.end(),
});

/** The mark is a part of the saved state, so that it follows a move or a backup. */
async function markUnflushed({ vm, record }: LiveSandbox, stateDir: string): Promise<void> {
  if (listWrittenVolumes(vm.dir, record.sandbox).length > 0)
    await writeFile(join(stateDir, UNFLUSHED_VOLUMES), "", { mode: 0o600 });
}

/**
 * When this resolves, the state is complete and the guest is suspended. After a failure it runs on.
 * @param hold called just before the guest is suspended; its result is called after a failure
 * @param isSuspended the guest is suspended already, and its programs are not to run again
 * @param beforeCommit called last, while the guest is suspended; its failure undoes the pause
 * @throws AppError snapshot_failed, or the signal's reason
 */
export async function pauseGuest(
  live: LiveSandbox,
  hold: () => Promise<() => void | Promise<void>>,
  {
    beforeCommit,
    isSuspended = false,
    ...options
  }: { beforeCommit?: () => Promise<void>; sync?: boolean; isSuspended?: boolean },
): Promise<void> {
  const { record, vm, signal, log } = live;
  const { sandboxId } = record.sandbox;
  const { origin: backing } = record;
  const dir = join(vm.dir, PAUSED);
  const work = workFolder(dir);
  // Its volumes must have everything that was written, even if it is never resumed.
  const sync = options.sync === true || (record.sandbox.volumes ?? []).length > 0;
  let volumes: WrittenDisk[] = [];
  let release: (() => void | Promise<void>) | undefined;
  const beforeSuspend = async () => void (release = await hold());
  // After the loss of a node, a copy of the state may be resumed a second time.
  const programs = createHold(live, "optional");
  try {
    await rm(work, { recursive: true, force: true });
    await mkdir(work, { mode: 0o700 });
    // A start with `skipsDiskSync` has left this out.
    await flushVmRecord(vm.dir);
    signal.throwIfAborted();
    // The overlays are switched, because only a switch confirms that their tables are written. A
    // raw file has no tables.
    volumes = listWrittenVolumes(vm.dir, record.sandbox).filter((volume) =>
      readDisk(volume).files.some(isOverlay),
    );
    const { unsynced } = await saveVm(live, backing, {
      to: work,
      volumes,
      staySuspended: true,
      isSuspended,
      reclaimsCache: !isSuspended,
      ...(isSuspended
        ? { sync: false, hold: programs, saveHold: holdSuspended(live, programs, beforeSuspend) }
        : { sync, hold: programs, beforeSuspend }),
    });
    if (isSuspended || unsynced !== "") await markUnflushed(live, work);
    await completeSnapshot(live.hypervisor, work, toSnapshotRecord(backing));
    signal.throwIfAborted();
    await beforeCommit?.();
    signal.throwIfAborted();
    await rename(work, dir);
  } catch (cause) {
    await rm(work, { recursive: true, force: true }).catch(() => undefined);
    programs.end();
    await release?.();
    await vm.resume();
    await settleDisks(live, [vmDisk(vm.dir), ...volumes]);
    if (signal.aborted) throw signal.reason;
    const what = `sandbox ${sandboxId} could not be paused, and runs on`;
    throw explainFailure("snapshot_failed", what, cause);
  }
  // From here on nothing may fail: the sandbox is paused.
  await flush(vm.dir).catch((error: unknown) => {
    log.warn("a paused sandbox may not survive a power cut", { sandbox_id: sandboxId, err: error });
  });
}

/**
 * When this resolves, the disk has what the guest has written, and the caller ends the process.
 * @throws AppError snapshot_failed, or the signal's reason; the guest runs on then
 */
export async function pauseDisk(live: LiveSandbox): Promise<void> {
  const { record, vm, signal, hypervisor } = live;
  const marker = join(vm.dir, PAUSED_DISK);
  try {
    const unsynced = await flushGuest(live, record.origin.versions.agent_version);
    if (unsynced !== "") throw new Error(unsynced);
    await checkSandboxDisk(hypervisor.layeredDisks, vm.dir, record);
    await Promise.all([flushVmRecord(vm.dir), flushDisk(vmDisk(vm.dir))]);
    signal.throwIfAborted();
    await writeFile(marker, "", { mode: 0o600 });
    await flush(vm.dir);
  } catch (cause) {
    await rm(marker, { force: true });
    signal.throwIfAborted();
    const what = `sandbox ${record.sandbox.sandboxId} could not be paused, and runs on`;
    throw explainFailure("snapshot_failed", what, cause);
  }
}
