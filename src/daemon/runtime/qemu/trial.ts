/**
 * Boots a trial guest to find out what this host supports, and stores the result as long as the
 * host does not reboot and its access to KVM does not change. For KVM: `/dev/kvm` may open and
 * still hang every guest, so the trial has a time limit. For TCG: guests need the frequency of the
 * time stamp counter. A guest booting on a busy host fails to measure it and then hangs (see
 * command.ts), so the trial repeats until one guest has measured it.
 */
import { access, mkdtemp, readFile, rm } from "node:fs/promises";
import { constants } from "node:fs";
import { join } from "node:path";
import { z } from "zod";
import type { Clock, Log } from "../../../domain/index.ts";
import { makeFolders, replaceFile } from "../../../storage/durable.ts";
import { HOST_ARCHITECTURE } from "../../host/architecture.ts";
import type { GuestAssets } from "../guest/guest-assets.ts";
import { TRIAL_MARK } from "../guest/guest-init.ts";
import { endProcess } from "../../host/process-id.ts";
import { VM_FDS, VM_FILES, kernelCommandLine, machineArguments } from "./command.ts";
import { readConsole } from "../vm/guests/console.ts";
import { describeGuestCpu, toCpuArgument } from "./guest-cpu.ts";
import { hostCpuSchema, queryHostCpu, acceptsCpu, type HostCpu } from "./host-cpu.ts";
import type { Accelerator } from "./machines/machine-type.ts";
import { findMachineType } from "./machines/machine-types.ts";
import { spawnVm } from "./vm-process.ts";

/**
 * File in the data folder with the trial's result. It also shows that QEMU was used on this host.
 */
export const TRIAL_FILE = "qemu-trial.json";
/** Each foreign architecture has files of its own. */
export const toResultFile = (name: string, architecture: string): string =>
  architecture === HOST_ARCHITECTURE ? name : name.replace(".", `-${architecture}.`);

const getType = ({ assets }: TrialDeps) => findMachineType(assets.record.architecture);

const MEASUREMENTS = 12;
const MEASURED = /tsc: Detected ([\d.]+) MHz/;
const NOT_MEASURED = /tsc: (Unable to calibrate|Marking TSC unstable)/;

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
export const canOpenKvm = async (architecture: string, device = "/dev/kvm"): Promise<boolean> =>
  architecture === HOST_ARCHITECTURE &&
  access(device, constants.R_OK | constants.W_OK).then(
    () => true,
    () => false,
  );

/** Takes seconds the first time after the host's boot. Later calls use the stored result. */
export async function chooseAccelerator(deps: TrialDeps, signal: AbortSignal): Promise<Chosen> {
  const boot = (await readFile("/proc/sys/kernel/random/boot_id", "utf8")).trim();
  const { architecture } = deps.assets.record;
  const hasKvm = await canOpenKvm(architecture, deps.kvmDevice);
  const { guest_image_version: image } = deps.assets.versions;
  const key = [boot, deps.qemuVersion, image, hasKvm ? "kvm" : "no-kvm", deps.cpu].join(" ");
  const path = join(deps.stateDir, toResultFile(TRIAL_FILE, architecture));
  const known = await readFile(path, "utf8")
    .then((text) => outcomeSchema.parse(JSON.parse(text)))
    .catch(() => undefined);
  const last = known?.key === key ? known : undefined;
  // The counter's frequency is the host's, whatever QEMU and guest are installed.
  const knownKhz = known?.key.startsWith(boot) === true ? known.tsc_khz : undefined;
  const isFinal = last !== undefined && last.kvm_failed !== true;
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
    const { matched, ended, log } = await boot(deps, "kvm", [TRIAL_MARK], signal);
    if (matched !== undefined) {
      const detail = "kvm: a trial guest booted with it";
      return { accelerator: "kvm", detail };
    }
    why = ended
      ? `QEMU ended in a trial boot with /dev/kvm${log === "" ? "" : ` (${log})`}`
      : `/dev/kvm did not boot a trial guest in ${deps.trialMs / 1_000} s (kvm_trial_timeout)`;
  }
  const tscKhz = needsTscKhz ? (knownKhz ?? (await measureTsc(deps, signal))) : undefined;
  return {
    accelerator: "tcg",
    tsc_khz: tscKhz,
    detail: `tcg: ${why}`,
    ...(hasKvm && { kvm_failed: true }),
  };
}

async function measureTsc(deps: TrialDeps, signal: AbortSignal): Promise<number | undefined> {
  for (let attempt = 0; attempt < MEASUREMENTS; attempt++) {
    const { matched } = await boot(deps, "tcg", [MEASURED, NOT_MEASURED], signal);
    const megahertz = Number(MEASURED.exec(matched ?? "")?.[1]);
    if (megahertz > 0) return Math.round(megahertz * 1_000);
  }
  // Usually this is the same number. On a host that changes its clock rate, it is only the current
  // one.
  const cpus = await readFile("/proc/cpuinfo", "utf8");
  const megahertz = Number(/^cpu MHz\s*:\s*([\d.]+)/m.exec(cpus)?.[1]);
  deps.log.warn("no trial guest could measure the time stamp counter", { megahertz });
  return megahertz > 0 ? Math.round(megahertz * 1_000) : undefined;
}

interface TrialBoot {
  /** The first console line that matched. */
  readonly matched: string | undefined;
  /** Whether QEMU ended by itself. */
  readonly ended: boolean;
  /** First line of QEMU's error output, or blank. */
  readonly log: string;
}

/** Boots the kernel and the initial root without a disk until one of the wanted lines appears. */
async function boot(
  deps: TrialDeps,
  accelerator: Accelerator,
  wanted: readonly (string | RegExp)[],
  signal: AbortSignal,
): Promise<TrialBoot> {
  const { program, assets, clock } = deps;
  await makeFolders(join(deps.stateDir, "work"));
  const dir = await mkdtemp(join(deps.stateDir, "work/trial-"));
  const type = getType(deps);
  const more = [`earlyprintk=${type.console}`, "loglevel=7", "templatecenter.trial"];
  const args = [
    ...[
      "-name",
      "guest=templatecenter-trial",
      ...machineArguments(type, accelerator, deps.cpu),
      "-m",
      "128M",
    ],
    ...["-kernel", assets.kernel, "-initrd", assets.initramfs],
    ...["-append", kernelCommandLine(type, accelerator, undefined, ...more)],
    ...["-chardev", `socket,id=console,fd=${VM_FDS.console}`, "-serial", "chardev:console"],
  ];
  const access = { read: [assets.kernel, assets.initramfs], usesKvm: accelerator === "kvm" };
  let matched: string | undefined;
  try {
    signal.throwIfAborted();
    const vm = await spawnVm({ command: [program, args], cwd: dir, access });
    readConsole(vm.console, (line) => {
      const matches = wanted.some((one) =>
        typeof one === "string" ? line.includes(one) : one.test(line),
      );
      if (matches) matched ??= line;
    });
    const until = clock.monotonic() + deps.trialMs;
    while (matched === undefined && vm.alive() && clock.monotonic() < until && !signal.aborted) {
      await clock.sleep(20);
    }
    const ended = !vm.alive();
    await endProcess(vm.id, clock);
    for (const channel of [vm.console, vm.qmp]) channel.destroy();
    signal.throwIfAborted();
    const [log = ""] = (await readFile(join(dir, VM_FILES.log), "utf8")).split("\n");
    return { matched, ended, log: log.trim().slice(0, 200) };
  } finally {
    await rm(dir, { recursive: true, force: true });
  }
}
