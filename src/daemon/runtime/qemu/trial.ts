/**
 * Boots a trial guest to find out what this host supports, and stores the result as long as the
 * host does not reboot and its access to KVM does not change. For KVM: `/dev/kvm` may open and
 * still hang every guest, so the trial has a time limit. For TCG: guests need the frequency of the
 * time stamp counter.
 */
import { readFile } from "node:fs/promises";
import { accessSync, constants, existsSync } from "node:fs";
import { join } from "node:path";
import { finished } from "node:stream";
import { z } from "zod";
import type { Clock, Log } from "../../../domain/index.ts";
import { replaceFile } from "../../../storage/durable.ts";
import { HOST_ARCHITECTURE } from "../../../system/architecture.ts";
import type { GuestAssets } from "../guest/guest-assets.ts";
import { TRIAL_MARK } from "../guest/guest-init.ts";
import { getMinMemoryMib } from "../guest/kernel-memory.ts";
import { VM_FILES, kernelCommandLine, machineArguments, verboseParameters } from "./command.ts";
import { awaitProcessTime } from "../vm/guests/boot-progress.ts";
import { quoteConsole, readConsole } from "../vm/guests/console.ts";
import { describeGuestCpu, toCpuArgument } from "./guest-cpu.ts";
import { hostCpuSchema, queryHostCpu, acceptsCpu, type HostCpu } from "./host-cpu.ts";
import type { Accelerator } from "./machines/machine-type.ts";
import { findMachineType } from "./machines/machine-types.ts";
import { withTrialVm } from "./trial-vm.ts";
import { measureTscKhz } from "./tsc-frequency.ts";

/**
 * File in the data folder with the trial's result. It also shows that QEMU was used on this host.
 */
export const TRIAL_FILE = "qemu-trial.json";
/** Each foreign architecture has files of its own. */
export const toResultFile = (name: string, architecture: string): string =>
  architecture === HOST_ARCHITECTURE ? name : name.replace(".", `-${architecture}.`);

const getType = ({ assets }: TrialDeps) => findMachineType(assets.record.architecture);

const outcomeSchema = z.object({
  key: z.string(),
  accelerator: z.enum(["kvm", "tcg"]),
  tsc_khz: z.number().optional(),
  detail: z.string(),
  /** KVM could be opened but booted no guest, which may have been the fault of a busy host. */
  kvm_failed: z.boolean().optional(),
  /** Absent if an earlier release has made the trial. */
  cpu: hostCpuSchema.optional(),
});

export interface Chosen {
  readonly accelerator: Accelerator;
  /** Absent with KVM, which provides the frequency to its guests itself. */
  readonly tscKhz: number | undefined;
  readonly detail: string;
  /** True if `/dev/kvm` could be opened. */
  readonly hasKvm: boolean;
  readonly cpu: HostCpu;
}

export interface TrialDeps {
  readonly program: string;
  readonly qemuVersion: string;
  readonly assets: GuestAssets;
  /** Folder for `TRIAL_FILE`. */
  readonly stateDir: string;
  /** Time limit of a trial boot. */
  readonly trialMs: number;
  /** Device that must be accessible for KVM; `/dev/kvm` unless a test replaces it. */
  readonly kvmDevice?: string;
  /** Name of QEMU's CPU model for guests. */
  readonly cpu: string;
  readonly clock: Clock;
  readonly log: Log;
}

/** Reports whether this process may use KVM. Groups, permissions and modules can change that. */
export function canOpenKvm(architecture: string, device = "/dev/kvm"): boolean {
  // Each start asks, and a synchronous call costs the least.
  if (architecture !== HOST_ARCHITECTURE || !existsSync(device)) return false;
  try {
    accessSync(device, constants.R_OK | constants.W_OK);
    return true;
  } catch {
    return false;
  }
}

/** Takes seconds the first time after the host's boot. Later calls use the stored result. */
export async function chooseAccelerator(deps: TrialDeps, signal: AbortSignal): Promise<Chosen> {
  const boot = (await readFile("/proc/sys/kernel/random/boot_id", "utf8")).trim();
  const { architecture } = deps.assets.record;
  const hasKvm = canOpenKvm(architecture, deps.kvmDevice);
  const { guest_image_version: image } = deps.assets.versions;
  const key = [boot, deps.qemuVersion, image, hasKvm ? "kvm" : "no-kvm", deps.cpu].join(" ");
  const path = join(deps.stateDir, toResultFile(TRIAL_FILE, architecture));
  const known = await readFile(path, "utf8")
    .then((text) => outcomeSchema.parse(JSON.parse(text)))
    .catch(() => undefined);
  const last = known?.key === key ? known : undefined;
  // The counter's frequency is the host's, whatever QEMU and guest are installed.
  const knownKhz = known?.key.startsWith(boot) === true ? known.tsc_khz : undefined;
  // Earlier releases stored a result even if their measurement had failed.
  const lacksKhz =
    last?.accelerator === "tcg" && getType(deps).needsTscKhz && knownKhz === undefined;
  const isFinal = last !== undefined && last.kvm_failed !== true && !lacksKhz;
  const outcome = isFinal ? last : await tryHost(deps, hasKvm, knownKhz, signal);
  const { accelerator, tsc_khz: tscKhz, detail } = outcome;
  const cpu = outcome.cpu ?? (await tryCpu(deps, accelerator, signal));
  if (outcome.cpu === undefined) {
    const stored = {
      key,
      ...outcome,
      cpu,
    };
    await replaceFile(path, `${JSON.stringify(stored)}\n`, { mode: 0o640, flush: "none" });
  }
  return { accelerator, tscKhz, detail, hasKvm, cpu };
}

/**
 * QEMU requests some features by itself, and no option turns them off: QEMU 10 adds cmp-legacy to
 * AMD guests with several processors. With `enforce`, a host that lacks it could run no such guest.
 */
async function tryCpu(
  deps: TrialDeps,
  accelerator: Accelerator,
  signal: AbortSignal,
): Promise<HostCpu> {
  const identified = getType(deps).identifyCpu?.(await readFile("/proc/cpuinfo", "utf8"));
  if (identified !== undefined) {
    const identity = accelerator === "kvm" ? identified : deps.cpu;
    const lists = { features: [], missing: [], nested: [], offered: [], models: [] };
    return { model: deps.cpu, identity, digest: `${deps.cpu} ${identity}`, ...lists };
  }
  const host = await queryHostCpu({ ...deps, accelerator }, signal);
  if (accelerator !== "kvm") return host;
  for (const isNested of [false, true]) {
    const cpu = toCpuArgument(host.model, describeGuestCpu(host, isNested), host, accelerator);
    if (await acceptsCpu({ ...deps, accelerator, cpu }, signal)) continue;
    deps.log.warn("QEMU refuses enforce here, so only the daemon checks guests' features", { cpu });
    return { ...host, refuses_enforce: true };
  }
  return host;
}

async function tryHost(
  deps: TrialDeps,
  hasKvm: boolean,
  knownKhz: number | undefined,
  signal: AbortSignal,
): Promise<Omit<z.infer<typeof outcomeSchema>, "key">> {
  const { architecture, needsTscKhz } = getType(deps);
  let why =
    architecture === HOST_ARCHITECTURE
      ? "/dev/kvm cannot be opened"
      : `${architecture} is emulated on this host`;
  if (hasKvm) {
    const problem = await findKvmProblem(deps, signal);
    if (problem === undefined)
      return { accelerator: "kvm", detail: "kvm: a trial guest booted with it" };
    why = problem;
  }
  const tscKhz = needsTscKhz ? (knownKhz ?? (await measureTscKhz({ ...deps, signal }))) : undefined;
  return {
    accelerator: "tcg",
    tsc_khz: tscKhz,
    detail: `tcg: ${why}`,
    ...(hasKvm && { kvm_failed: true }),
  };
}

/**
 * Boots the kernel and the initial root without a disk. Progress does not extend the time limit,
 * because nested KVM can be slower than emulation. host.ts repeats a trial that has failed.
 */
function findKvmProblem(deps: TrialDeps, signal: AbortSignal): Promise<string | undefined> {
  const { assets, clock, trialMs } = deps;
  const type = getType(deps);
  const parameters = [...verboseParameters(type), "templatecenter.trial"];
  const args = [
    ...machineArguments(type, "kvm", deps.cpu),
    ...[
      "-m",
      `${getMinMemoryMib(assets.record)}M`,
      "-kernel",
      assets.kernel,
      "-initrd",
      assets.initramfs,
    ],
    ...["-append", kernelCommandLine(type, "kvm", undefined, ...parameters)],
  ];
  const access = { read: [assets.kernel, assets.initramfs], usesKvm: true };
  signal.throwIfAborted();
  return withTrialVm(deps, { args, access }, async (vm, dir) => {
    const [booted, closed] = [new AbortController(), new AbortController()];
    const console = readConsole(vm.console, (line) => {
      if (line.includes(TRIAL_MARK)) booted.abort();
    });
    // The process may end before its last output has been read.
    finished(vm.console, { writable: false }, () => closed.abort());
    const ended = AbortSignal.any([signal, booted.signal, closed.signal]);
    await awaitProcessTime({ pid: vm.id.pid, limitMs: trialMs, clock, signal: ended }).catch(
      () => undefined,
    );
    signal.throwIfAborted();
    if (booted.signal.aborted) return undefined;
    deps.log.info("a trial guest did not boot with KVM", { detail: quoteConsole(console.tail()) });
    if (!closed.signal.aborted)
      return `/dev/kvm did not boot a trial guest in ${trialMs / 1_000} s (kvm_trial_timeout)`;
    const [line = ""] = (await readFile(join(dir, VM_FILES.log), "utf8")).split("\n");
    const output = line.trim().slice(0, 200);
    return `QEMU ended in a trial boot with /dev/kvm${output === "" ? "" : ` (${output})`}`;
  });
}
