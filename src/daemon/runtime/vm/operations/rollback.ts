/**
 * Rolls a running sandbox back to a snapshot. The new VM starts and loads its state beside the old
 * one, before that is paused. Then the host's ports and the sandbox's folder move to the new VM. If
 * anything fails up to that point, the old VM keeps running. After it, only the old VM's removal is
 * left.
 */
import { mkdir, rm } from "node:fs/promises";
import type { DriverSandbox } from "../../../../domain/index.ts";
import type { PreparedVm, RestoreConfig, Vm } from "../hypervisor.ts";
import type { Initialization } from "../guests/initialization.ts";
import { endProcess } from "../process-id.ts";
import { fillFolder, initializeFrom, type RestoreDeps } from "../starts/restore.ts";
import { roundTiming, snapshotIds } from "../folders/snapshot-folders.ts";
import {
  swapFolders,
  writeVmRecord,
  type SwapFolders,
  type VmRecord,
} from "../folders/vm-folder.ts";

export interface Rollback {
  readonly deps: RestoreDeps;
  readonly config: RestoreConfig;
  /** The current state of the sandbox, and the connection to its VM. */
  readonly record: VmRecord;
  readonly vm: Vm;
  readonly dirs: SwapFolders;
  readonly signal: AbortSignal;
  readonly onStep: (step: string) => void;
  /** Called just before the folders are swapped. The returned function is called afterwards. */
  readonly onSwitch: (sandbox: DriverSandbox) => () => void;
}

/** A VM that has taken the place of a sandbox's earlier VM. */
export interface Replacement extends Initialization {
  readonly vm: PreparedVm;
  readonly sandbox: DriverSandbox;
}

/**
 * On failure the sandbox keeps running as before, unless its VM has died by itself.
 * @throws AppError restore_failed, or the signal's reason
 */
export async function rollBack(rollback: Rollback): Promise<Replacement> {
  const { deps, dirs, record } = rollback;
  const replacement = await switchBeside(rollback);
  replacement.vm.dir = dirs.own;
  try {
    await endProcess(record.process, deps.clock);
    await rm(dirs.gone, { recursive: true, force: true });
  } catch (error) {
    // The rollback itself is complete; the old VM's folder is removed later.
    deps.log.warn("the VM replaced by a rollback could not be removed", { err: error });
  }
  return replacement;
}

async function switchBeside(rollback: Rollback): Promise<Replacement> {
  const { deps, config, dirs, signal, onStep } = rollback;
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
    const initialization = initializeFrom(deps, vm, config.snapshot, sandboxId);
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
