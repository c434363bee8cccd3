/** Runs a VM without devices other than its console, for as long as a trial needs it. */
import { mkdtemp, rm } from "node:fs/promises";
import { join } from "node:path";
import type { Clock, Log } from "../../../domain/index.ts";
import { makeFolders } from "../../../system/durable.ts";
import { endProcess } from "../../../system/processes/process-id.ts";
import type { GuestAssets } from "../../guest/guest-assets.ts";
import { VM_FDS } from "../command.ts";
import type { Access } from "../process/launcher.ts";
import { readQemuLog } from "../process/qemu-log.ts";
import { spawnVm, type Spawned } from "../process/vm-process.ts";

export interface TrialVmDeps {
  readonly program: string;
  readonly stateDir: string;
  readonly clock: Clock;
}

export interface TrialDeps extends TrialVmDeps {
  readonly assets: GuestAssets;
  /** Time limit of a trial boot. */
  readonly trialMs: number;
  /** Name of QEMU's CPU model for guests. */
  readonly cpu: string;
  readonly isNested?: boolean;
  readonly log: Log;
}

/** Adds the first error of the QEMU that has ended in `dir`, and its refused system calls. */
export async function describeEnd(what: string, dir: string): Promise<string> {
  const { errors, refusals } = await readQemuLog(dir);
  const reasons = [...errors.slice(0, 1), ...refusals].map((line) => line.trim().slice(0, 200));
  return reasons.length === 0 ? what : `${what} (${reasons.join("; ")})`;
}

interface TrialVm {
  readonly args: readonly string[];
  readonly access: Access;
  /** Writes files into the VM's folder. */
  readonly prepare?: (dir: string) => Promise<void>;
}

export async function withTrialVm<T>(
  { program, stateDir, clock }: TrialVmDeps,
  { args, access, prepare }: TrialVm,
  work: (vm: Spawned, dir: string) => Promise<T>,
): Promise<T> {
  await makeFolders(join(stateDir, "work"));
  const dir = await mkdtemp(join(stateDir, "work/trial-"));
  const words = [
    ...["-name", "guest=templatecenter-trial", ...args],
    ...["-chardev", `socket,id=console,fd=${VM_FDS.console}`, "-serial", "chardev:console"],
  ];
  try {
    await prepare?.(dir);
    const vm = await spawnVm({ command: [program, words], cwd: dir, access });
    try {
      return await work(vm, dir);
    } finally {
      await endProcess(vm.id, clock);
      for (const channel of [vm.console, vm.qmp]) channel.destroy();
    }
  } finally {
    await rm(dir, { recursive: true, force: true });
  }
}
