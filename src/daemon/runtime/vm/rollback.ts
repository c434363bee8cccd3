/**
 * Rolls a running sandbox back to a snapshot. The new VM starts and loads its state beside the old
 * one, before that is paused. Then the host's ports and the sandbox's folder move to the new VM. If
 * anything fails up to that point, the old VM keeps running. After it, only the old VM's removal is
 * left.
 */
import { mkdir, rename, rm } from "node:fs/promises";
import type { DriverSandbox, Log } from "../../../domain/index.ts";
import {
  addForwards,
  endMachine,
  readState,
  removeForwards,
  withQemuLog,
  type Machine,
} from "../qemu/machine.ts";
import type { Qmp } from "../qemu/qmp.ts";
import type { Greeting } from "./initialization.ts";
import { greetFrom, keepOrigin, startBeside, type Input, type RestoreDeps } from "./restore.ts";
import { writeVmRecord, type VmRecord } from "./vm-folder.ts";
import { endProcess } from "../qemu/vm-process.ts";

/** The sandbox's folder, the new VM's, and the one to which the old VM is moved for removal. */
export interface Dirs {
  readonly own: string;
  readonly next: string;
  readonly gone: string;
}

export interface Rollback {
  readonly deps: RestoreDeps;
  readonly input: Input;
  /** The current state of the sandbox, and the control channel of its VM. */
  readonly record: VmRecord;
  readonly qmp: Qmp;
  readonly dirs: Dirs;
  readonly log: Log;
  readonly signal: AbortSignal;
  readonly onStep: (step: string) => void;
  /** Called just before the folders are swapped. The returned function is called afterwards. */
  readonly onSwitch: (sandbox: DriverSandbox) => () => void;
}

export interface RolledBack extends Greeting {
  readonly machine: Machine;
  readonly sandbox: DriverSandbox;
}

/**
 * On failure the sandbox keeps running as before, unless its VM has died by itself.
 * @throws AppError restore_failed, or the signal's reason
 */
export async function rollBack(rollback: Rollback): Promise<RolledBack> {
  const { deps, dirs, record } = rollback;
  const { machine, ...back } = await switchBeside(rollback);
  try {
    await endProcess(record.process, deps.clock);
    await rm(dirs.gone, { recursive: true, force: true });
  } catch (error) {
    // The rollback itself is complete; `reap` removes the old VM later.
    rollback.log.warn("the VM replaced by a rollback could not be removed", { err: error });
  }
  return { machine: { ...machine, dir: dirs.own }, ...back };
}

async function switchBeside(rollback: Rollback): Promise<RolledBack> {
  const { deps, dirs, signal, onStep } = rollback;
  const began = deps.clock.monotonic();
  const { sandboxId } = rollback.record.sandbox;
  for (const dir of [dirs.next, dirs.gone]) await rm(dir, { recursive: true, force: true });
  await mkdir(dirs.next, { mode: 0o750 });
  let machine: Machine | undefined;
  try {
    signal.throwIfAborted();
    onStep("restoring beside the running guest");
    machine = await startBeside(deps, rollback.input, dirs.next);
    const greeting = greetFrom(deps, machine, rollback.input.snapshot, sandboxId);
    await readState(machine);
    signal.throwIfAborted();
    onStep("switching");
    return { machine, sandbox: await takeOver(rollback, machine, began), ...greeting };
  } catch (cause) {
    if (machine !== undefined) await endMachine(machine, deps.clock);
    const what = `sandbox ${sandboxId} could not be rolled back`;
    const error = await withQemuLog("restore_failed", dirs.next, what, cause);
    await rm(dirs.next, { recursive: true, force: true });
    if (signal.aborted) throw signal.reason;
    throw error;
  }
}

/** Pauses the old guest, and resolves when the new one runs in the sandbox's folder. */
async function takeOver(
  rollback: Rollback,
  machine: Machine,
  began: number,
): Promise<DriverSandbox> {
  const { deps, input, record, qmp: old, dirs } = rollback;
  const { sandboxId, ports } = record.sandbox;
  const { templateId, snapshotId } = input.snapshot;
  const process = machine.process.id;
  const origin = await keepOrigin(input, dirs.next);
  const stopped = deps.clock.monotonic();
  try {
    await old.execute("stop");
    await removeForwards(old, ports);
    await addForwards(machine.qmp, ports);
    await machine.qmp.execute("cont");
    const ran = deps.clock.monotonic();
    const sandbox: DriverSandbox = {
      sandboxId,
      templateId,
      ...(snapshotId === undefined ? {} : { snapshotId }),
      pid: process.pid,
      ports,
      timings: { running_ms: tenths(ran - began), switch_ms: tenths(ran - stopped) },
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
    await endMachine(machine, deps.clock);
    await addForwards(old, ports);
    await old.execute("cont");
    throw error;
  }
}

export async function swapFolders({ own, next, gone }: Dirs): Promise<void> {
  await rename(own, gone);
  try {
    await rename(next, own);
  } catch (error) {
    await rename(gone, own);
    throw error;
  }
}

const tenths = (milliseconds: number): number => Math.round(milliseconds * 10) / 10;
