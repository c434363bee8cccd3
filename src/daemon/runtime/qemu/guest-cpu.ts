/**
 * Queries QEMU for which CPU a guest would see. The names of the features are QEMU's own, so an
 * upgrade of the host's kernel changes nothing, unlike with the flags in `/proc/cpuinfo`. A guest
 * that was frozen can only resume on a CPU with the same features.
 */
import { createHash } from "node:crypto";
import { mkdtemp, rm } from "node:fs/promises";
import { join } from "node:path";
import type { Clock } from "../../../domain/index.ts";
import { makeFolders } from "../../../storage/durable.ts";
import { endProcess } from "../vm/process-id.ts";
import { VM_FDS, machineArguments, type Accelerator } from "./command.ts";
import { Qmp } from "./qmp.ts";
import { spawnVm } from "./vm-process.ts";

const IDENTITY = ["vendor", "family", "model", "stepping"];

export interface GuestCpuDeps {
  readonly program: string;
  readonly accelerator: Accelerator;
  /** Name of QEMU's CPU model, such as `max`. */
  readonly cpu: string;
  /** Folder for a temporary working directory. */
  readonly stateDir: string;
  readonly clock: Clock;
}

/**
 * @returns the model with a digest of its features
 * @throws AppError driver_unavailable when QEMU does not know the model or does not respond
 */
export async function queryGuestCpu(deps: GuestCpuDeps, signal?: AbortSignal): Promise<string> {
  const { program, accelerator, cpu, clock } = deps;
  await makeFolders(join(deps.stateDir, "work"));
  const dir = await mkdtemp(join(deps.stateDir, "work/cpu-"));
  const args = [
    ...["-name", "guest=templatecenter-cpu", ...machineArguments(accelerator, cpu), "-m", "128M"],
    ...["-S", "-chardev", `socket,id=qmp,fd=${VM_FDS.qmp}`, "-qmp", "chardev:qmp"],
  ];
  try {
    const access = { usesKvm: accelerator === "kvm" };
    const vm = await spawnVm({ command: [program, args], cwd: dir, access });
    try {
      const options = signal === undefined ? {} : { signal };
      const qmp = new Qmp(vm.qmp, clock);
      await qmp.execute("qmp_capabilities", {}, options);
      const requested = { type: "static", model: { name: cpu } };
      const response = await qmp.execute("query-cpu-model-expansion", requested, options);
      const { props = {} } = (response as { model: { props?: Record<string, unknown> } }).model;
      return describeCpu(cpu, props);
    } finally {
      await endProcess(vm.id, clock);
      for (const channel of [vm.console, vm.qmp]) channel.destroy();
    }
  } finally {
    await rm(dir, { recursive: true, force: true });
  }
}

/** Leaves out absent features, so that new ones in QEMU's list change nothing. */
function describeCpu(cpu: string, props: Readonly<Record<string, unknown>>): string {
  const features = Object.keys(props).filter((name) => props[name] === true);
  const text = JSON.stringify([IDENTITY.map((name) => props[name]), features.sort()]);
  return `${cpu} ${createHash("sha256").update(text).digest("hex").slice(0, 16)}`;
}
