/**
 * Rolls a running sandbox back to a snapshot. The new VM starts and loads its state beside the old
 * one, before that is paused. Then the host's ports and the sandbox's folder move to the new VM. If
 * anything fails up to that point, the old VM keeps running. After it, only the old VM's removal is
 * left.
 */
import { mkdir, rm } from "node:fs/promises";
import {
  type DriverSandbox,
  type GuestSpec,
  type RuntimeDriver,
  explainFailure,
} from "../../../../domain/index.ts";
import { roundTiming, snapshotIds } from "../folders/snapshot-folders.ts";
import { swapFolders, writeVmRecord, flushVmFolder } from "../folders/vm-folder.ts";
import type { Initialization } from "../guests/initialization.ts";
import { refuseVolumes } from "../guests/volumes.ts";
import type { PreparedVm, RestoreConfig } from "../hypervisor.ts";
import { endProcess } from "../../../host/process-id.ts";
import { fillFolder, initializeFrom, readRestoreConfig } from "../starts/restore.ts";
import type { LiveSandbox, Supervisor, Swap } from "../supervision/supervisor.ts";
import { keepSize } from "./resize.ts";

type Rollback = Swap & LiveSandbox & { readonly config: RestoreConfig; readonly guest: GuestSpec };

/** A VM that has taken the place of a sandbox's earlier VM. */
export interface Replacement extends Initialization {
  readonly vm: PreparedVm;
  readonly sandbox: DriverSandbox;
}

/**
 * On failure the sandbox keeps running as before, unless its VM has died by itself.
 * @throws AppError restore_failed, or the signal's reason
 */
export function rollBack(
  vms: Supervisor,
  ...[{ sandboxId, snapshot, guest }, options]: Parameters<RuntimeDriver["rollback"]>
): Promise<DriverSandbox> {
  const replace = (live: LiveSandbox) => {
    refuseVolumes(live.record.sandbox);
    return vms.withSwap(sandboxId, async (swap) => {
      const config = await readRestoreConfig(live, { snapshot, guest }).catch((cause: unknown) => {
        throw explainFailure(
          "restore_failed",
          `sandbox ${sandboxId} could not be rolled back`,
          cause,
        );
      });
      const replacement = await switchBeside({ ...live, ...swap, config, guest });
      const { vm, sandbox } = replacement;
      vm.dir = swap.dirs.own;
      await endProcess(live.record.process, live.clock).catch((err: unknown) => {
        live.log.warn("the VM replaced by a rollback could not be ended", { err });
      });
      await vms.removeReplaced(sandboxId, swap.dirs);
      vms.register(sandboxId, replacement);
      return { ...sandbox, maxSize: await keepSize({ ...live, vm }, config.record.machine, guest) };
    });
  };
  return vms.withLive(sandboxId, replace, options);
}

async function switchBeside(rollback: Rollback): Promise<Replacement> {
  const { deps, config, guest, dirs, signal, onStep } = rollback;
  const began = deps.clock.monotonic();
  const { sandboxId } = rollback.record.sandbox;
  for (const dir of [dirs.next, dirs.gone]) await rm(dir, { recursive: true, force: true });
  await mkdir(dirs.next, { mode: 0o750 });
  let vm: PreparedVm | undefined;
  try {
    signal.throwIfAborted();
    onStep("restoring beside the running guest");
    // Without ports, because the old VM still has them.
    vm = await deps.launcher.prepare({ ...config, guestPorts: [] }, dirs.next);
    const initialization = initializeFrom(deps, vm, config.snapshot, { sandboxId, guest });
    await vm.load();
    signal.throwIfAborted();
    onStep("switching");
    return { vm, sandbox: await takeOver(rollback, vm, began), ...initialization };
  } catch (cause) {
    await vm?.kill();
    const what = `sandbox ${sandboxId} could not be rolled back`;
    const error = await deps.hypervisor.explain("restore_failed", dirs.next, what, cause);
    await rm(dirs.next, { recursive: true, force: true });
    if (signal.aborted) throw signal.reason;
    throw error;
  }
}

/** Suspends the old guest, and resolves when the new guest runs in the sandbox's folder. */
async function takeOver(rollback: Rollback, vm: PreparedVm, began: number): Promise<DriverSandbox> {
  const { deps, config, record, vm: old, dirs } = rollback;
  const { sandboxId, ports } = record.sandbox;
  const process = vm.process.id;
  const origin = await fillFolder(deps, config, dirs.next);
  const stopped = deps.clock.monotonic();
  try {
    await old.suspend();
    await old.removePorts(ports);
    await vm.addPorts(ports);
    await vm.resume();
    const ran = deps.clock.monotonic();
    const sandbox: DriverSandbox = {
      sandboxId,
      ...snapshotIds(config.snapshot),
      pid: process.pid,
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
    await old.addPorts(ports);
    await old.resume();
    throw error;
  }
}
