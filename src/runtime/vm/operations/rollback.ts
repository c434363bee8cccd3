/**
 * Rolls a running sandbox back to a snapshot. The new VM starts and loads its state beside the old
 * one, before that is paused. Then the host's ports and the sandbox's folder move to the new VM. If
 * anything fails up to that point, the old VM keeps running. After it, only the old VM's removal is
 * left. A VM with volumes ends earlier, because a volume has only one writer.
 */
import { mkdir, rm } from "node:fs/promises";
import {
  type DriverSandbox,
  type GuestSpec,
  type RuntimeDriver,
  explainFailure,
} from "../../../domain/index.ts";
import { branchCommandLog } from "../../agent/command-log.ts";
import { volumesFrom } from "../folders/data-paths.ts";
import {
  keepReplacedVolumes,
  listSavedDisks,
  planVolumeRestore,
  undoVolumeRestore,
} from "../folders/saved-volumes.ts";
import { roundTiming, snapshotIds } from "../folders/snapshot-folders.ts";
import { swapFolders, writeVmRecord, flushVmFolder } from "../folders/vm-folder.ts";
import { syncGuest } from "../guests/guest-sync.ts";
import type { Initialization } from "../guests/initialization.ts";
import { refuseVolumes } from "../guests/volumes.ts";
import type { PreparedVm, RestoreConfig, Vm } from "../hypervisor.ts";
import { endProcess } from "../../../system/processes/process-id.ts";
import { fillFolder, initializeFrom, readRestoreConfig } from "../starts/restore.ts";
import type { LiveSandbox, Supervisor, Swap } from "../supervision/supervisor.ts";
import { growOrWarn } from "./live-volumes.ts";
import { keepSize } from "./resize.ts";

interface Rollback extends Swap, LiveSandbox {
  readonly config: RestoreConfig;
  readonly guest: GuestSpec;
}

const INTERRUPTED = {
  reason: "killed",
  detail: "a rollback has failed after it had ended the guest: start it, and repeat the rollback",
} as const;

/** A VM that has taken the place of a sandbox's earlier VM. */
export interface Replacement extends Initialization {
  readonly vm: PreparedVm;
  readonly sandbox: DriverSandbox;
}

/**
 * On failure the sandbox keeps running as before, unless its VM has died by itself, or has ended
 * for the replacement of its volumes.
 * @throws AppError restore_failed, or the signal's reason
 */
export function rollBack(
  vms: Supervisor,
  ...[{ sandboxId, snapshot, guest }, options]: Parameters<RuntimeDriver["rollback"]>
): Promise<DriverSandbox> {
  const replace = (live: LiveSandbox) => {
    const volumes = volumesFrom(live.vm.dir, live.record.sandbox.volumes);
    return vms.withSwap(sandboxId, async (swap) => {
      const config = await readRestoreConfig(live, { snapshot, guest, volumes }).catch(
        (cause: unknown) => {
          throw explainFailure(
            "restore_failed",
            `sandbox ${sandboxId} could not be rolled back`,
            cause,
          );
        },
      );
      if (volumes.length !== config.record.volumeBytes?.length) refuseVolumes(live.record.sandbox);
      const rollback = { ...live, ...swap, config, guest };
      const replacement = await (volumes.length === 0
        ? switchBeside(rollback)
        : switchWithVolumes(vms, rollback, options?.beforeGuestEnds));
      const { vm, sandbox } = replacement;
      vm.dir = swap.dirs.own;
      await endOldVm(live).catch((err: unknown) => {
        live.log.warn("the VM replaced by a rollback could not be ended", { err });
      });
      await vms.removeReplaced(sandboxId, swap.dirs);
      vms.register(sandboxId, replacement);
      await growOrWarn({ ...live, vm });
      return { ...sandbox, maxSize: await keepSize({ ...live, vm }, config.record.machine, guest) };
    });
  };
  return vms.withLive(sandboxId, replace, options);
}

async function endOldVm({ agents, record, clock }: LiveSandbox): Promise<void> {
  (await agents.findReady(record.sandbox.sandboxId))?.announceLoss("was rolled back");
  await endProcess(record.process, clock);
}

/** Gives work the empty folder `next`, and a function that starts a VM there. */
async function withNextFolder<T>(
  { deps, record, dirs, signal }: Rollback,
  work: (prepare: (config: RestoreConfig) => Promise<PreparedVm>) => Promise<T>,
): Promise<T> {
  for (const dir of [dirs.next, dirs.gone]) await rm(dir, { recursive: true, force: true });
  await mkdir(dirs.next, { mode: 0o700 });
  const started: PreparedVm[] = [];
  try {
    signal.throwIfAborted();
    return await work(async (config) => {
      // Without ports, because the old VM still has them.
      const vm = await deps.launcher.prepare({ ...config, guestPorts: [] }, dirs.next);
      started.push(vm);
      return vm;
    });
  } catch (cause) {
    for (const vm of started) await vm.kill();
    const what = `sandbox ${record.sandbox.sandboxId} could not be rolled back`;
    const error = await deps.hypervisor.explain("restore_failed", dirs.next, what, cause);
    await rm(dirs.next, { recursive: true, force: true });
    if (signal.aborted) throw signal.reason;
    throw error;
  }
}

/** @param endOld ends the old VM before the new VM starts */
function switchBeside(rollback: Rollback, endOld?: () => Promise<void>): Promise<Replacement> {
  const { deps, config, guest, signal, onStep } = rollback;
  const began = deps.clock.monotonic();
  const { sandboxId } = rollback.record.sandbox;
  const old = endOld === undefined ? rollback.vm : undefined;
  return withNextFolder(rollback, async (prepare) => {
    onStep(old ? "restoring beside the running guest" : "restoring the volumes and the guest");
    await endOld?.();
    const vm = await prepare(config);
    const { snapshotId, templateId } = config.snapshot;
    await branchCommandLog(rollback.dirs.own, rollback.dirs.next, {
      notice: `the sandbox was rolled back to ${snapshotId ?? templateId}`,
      atMs: deps.clock.now(),
      guestPosition: config.record.logPosition ?? 0,
    });
    const initialization = initializeFrom(deps, vm, config.snapshot, { sandboxId, guest });
    await vm.load();
    // Without the old VM, there is nothing to return to.
    if (old !== undefined) signal.throwIfAborted();
    onStep("switching");
    return { vm, sandbox: await takeOver(rollback, old, vm, began), ...initialization };
  });
}

/** Ends the old VM only after a trial has shown that the snapshot loads. */
async function switchWithVolumes(
  vms: Supervisor,
  rollback: Rollback,
  beforeGuestEnds?: () => Promise<void>,
): Promise<Replacement> {
  const { config, record, hypervisor, dirs, onStep } = rollback;
  const restoreVolumes = await withNextFolder(rollback, async (prepare) => {
    const trial = await prepare({ ...config, volumes: [] });
    await trial.load();
    await trial.kill();
    const saved = listSavedDisks(config.snapshot.dir, config.record);
    return planVolumeRestore(hypervisor.layeredDisks, saved, config.volumes);
  });
  const switched = rollback.onSwitch(record.sandbox);
  try {
    return await switchBeside(rollback, async () => {
      // After a failure only the disks are left. A guest that hangs must still allow its rollback.
      const unsynced = await syncGuest(rollback);
      if (unsynced !== "") onStep(unsynced);
      await beforeGuestEnds?.();
      vms.exits.announce(record.sandbox.sandboxId, INTERRUPTED);
      await endOldVm(rollback);
      await keepReplacedVolumes(hypervisor.layeredDisks, config.volumes, dirs.own);
      await restoreVolumes();
    });
  } catch (error) {
    await undoVolumeRestore(rollback, dirs.own);
    throw error;
  } finally {
    switched();
  }
}

/** Suspends the old guest, and resolves when the new guest runs in the sandbox's folder. */
async function takeOver(
  rollback: Rollback,
  old: Vm | undefined,
  vm: PreparedVm,
  began: number,
): Promise<DriverSandbox> {
  const { deps, config, record, dirs } = rollback;
  const { sandboxId, ports } = record.sandbox;
  const process = vm.process.id;
  const origin = await fillFolder(deps, config, dirs.next);
  const stopped = deps.clock.monotonic();
  try {
    await old?.suspend();
    await old?.removePorts(ports);
    await vm.addPorts(ports);
    await vm.resume();
    const ran = deps.clock.monotonic();
    const sandbox: DriverSandbox = {
      sandboxId,
      ...snapshotIds(config.snapshot),
      ...(config.volumes.length > 0 && { volumes: config.volumes }),
      pid: process.pid,
      subnet: vm.subnet,
      ports,
      timings: { running_ms: roundTiming(ran - began), switch_ms: roundTiming(ran - stopped) },
    };
    await writeVmRecord(dirs.next, { process, sandbox, origin });
    await flushVmFolder(dirs.next);
    const switched = rollback.onSwitch(sandbox);
    try {
      await swapFolders(dirs);
    } finally {
      switched();
    }
    return sandbox;
  } catch (error) {
    // The new VM must release the ports before the old one can get them back.
    await vm.kill();
    await old?.addPorts(ports);
    await old?.resume();
    throw error;
  }
}
