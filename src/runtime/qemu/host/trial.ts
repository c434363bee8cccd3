/**
 * Chooses the accelerator by trials, and stores the result. It holds as long as the host does not
 * reboot and its access to KVM does not change. Emulation isolates less, and cannot resume memory
 * that was saved with KVM, so a host on which KVM has worked emulates only by its setting.
 */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { z } from "zod";
import {
  AppError,
  CONFIGURED_EMULATION,
  diagnoseForeignGuests,
  diagnoseKvm,
  type AcceleratorSetting,
  type KvmDiagnosis,
} from "../../../domain/index.ts";
import { replaceFile } from "../../../system/durable.ts";
import { HOST_ARCHITECTURE } from "../../../system/architecture.ts";
import { findHostCpu, hostCpuSchema, type HostCpu } from "./host-cpu.ts";
import { canOpenKvm, readKvmHost } from "./kvm-host.ts";
import { tryKvm } from "./kvm-trial.ts";
import type { Accelerator } from "../machines/machine-type.ts";
import { findMachineType } from "../machines/machine-types.ts";
import type { TrialDeps } from "./trial-vm.ts";
import { measureTscKhz } from "./tsc-frequency.ts";

/**
 * File in the data folder with the trial's result. It also shows that QEMU was used on this host,
 * and that KVM has worked: only `accelerator = "emulation"` replaces such a result with `tcg`.
 */
export const TRIAL_FILE = "qemu-trial.json";
/** Each foreign architecture has files of its own. */
export const toResultFile = (name: string, architecture: string): string =>
  architecture === HOST_ARCHITECTURE ? name : name.replace(".", `-${architecture}.`);

/** Raise it when `HostCpu` changes. The processor of a result with another format is read again. */
const FORMAT = 3;
/** A problem may quote QEMU's output, and must fit into the node's fact. */
export const MAX_PROBLEM_LENGTH = 1_000;

const outcomeSchema = z.object({
  key: z.string(),
  format: z.number().optional(),
  accelerator: z.enum(["kvm", "tcg"]),
  tsc_khz: z.number().optional(),
  detail: z.string(),
  /** KVM could be opened but booted no guest, which may have been the fault of a busy host. */
  kvm_failed: z.boolean().optional(),
  /** Present in each result that has `FORMAT`. */
  cpu: hostCpuSchema.optional(),
});
type Outcome = Omit<z.infer<typeof outcomeSchema>, "key">;

export interface Chosen {
  readonly accelerator: Accelerator;
  /** Absent with KVM, which provides the frequency to its guests itself. */
  readonly tscKhz: number | undefined;
  /** Why no trial guest has booted with KVM. Undefined if one has, or none was tried. */
  readonly trialProblem: string | undefined;
  /** True if `/dev/kvm` could be opened, and the setting allows its use. */
  readonly hasKvm: boolean;
  readonly cpu: HostCpu;
}

export interface ChoiceDeps extends TrialDeps {
  readonly qemuVersion: string;
  readonly cpuinfo: string;
  readonly accelerator: AcceleratorSetting;
  /** Device that must be accessible for KVM; `/dev/kvm` unless a test replaces it. */
  readonly kvmDevice?: string;
  /** The caller knows that KVM has worked, even if the stored result is lost. */
  readonly hasKvmWorked: boolean;
  /** KVM has failed since the stored result. */
  readonly isInDoubt: boolean;
}

export const describeKvmWait = (hasWorked: boolean, { cause }: KvmDiagnosis): string =>
  `waiting for KVM, ${hasWorked ? "which has worked here" : 'as accelerator = "kvm" demands'}: ${cause}`;

/** KVM does not work, and this host may not emulate. */
export class KvmMissing extends AppError {
  readonly hasKvm: boolean;
  readonly hasWorked: boolean;
  /** The processor with which KVM has last worked. */
  readonly cpu: HostCpu | undefined;
  readonly trialProblem: Chosen["trialProblem"];

  constructor(
    diagnosis: KvmDiagnosis,
    host: Pick<KvmMissing, "hasKvm" | "hasWorked" | "cpu" | "trialProblem">,
  ) {
    super("driver_unavailable", describeKvmWait(host.hasWorked, diagnosis), {
      meta: { hint: diagnosis.remedy },
    });
    this.trialProblem = host.trialProblem;
    ({ hasKvm: this.hasKvm, hasWorked: this.hasWorked, cpu: this.cpu } = host);
  }
}

export const mayOpenKvm = (
  { accelerator, kvmDevice }: Pick<ChoiceDeps, "accelerator" | "kvmDevice">,
  architecture: string,
): boolean => accelerator !== "emulation" && canOpenKvm(architecture, kvmDevice);

/**
 * Takes seconds the first time after the host's boot. Later calls use the stored result.
 * @throws KvmMissing
 */
export async function chooseAccelerator(deps: ChoiceDeps, signal: AbortSignal): Promise<Chosen> {
  const boot = (await readFile("/proc/sys/kernel/random/boot_id", "utf8")).trim();
  const { architecture } = deps.assets.record;
  const hasKvm = mayOpenKvm(deps, architecture);
  const key = toKey(deps, boot, hasKvm);
  const path = join(deps.stateDir, toResultFile(TRIAL_FILE, architecture));
  const known = await readFile(path, "utf8")
    .then((text) => outcomeSchema.parse(JSON.parse(text)))
    .catch(() => undefined);
  const hasWorked = deps.hasKvmWorked || known?.accelerator === "kvm";
  const needsKvm =
    architecture === HOST_ARCHITECTURE &&
    (deps.accelerator === "kvm" || (deps.accelerator === "auto" && hasWorked));
  // The counter's frequency is the host's, whatever QEMU and guest are installed.
  const knownKhz = known?.key.startsWith(boot) === true ? known.tsc_khz : undefined;

  let trialProblem: string | undefined;
  const tryHost = async (): Promise<Outcome> => {
    const found = hasKvm ? await tryKvm(deps, signal) : undefined;
    if (found !== undefined && "cpu" in found)
      return { accelerator: "kvm", detail: "kvm: a trial guest booted with it", cpu: found.cpu };
    const cpu = known?.accelerator === "kvm" ? known.cpu : undefined;
    trialProblem = found?.problem.slice(0, MAX_PROBLEM_LENGTH);
    const diagnosis = diagnoseHost(deps, trialProblem);
    if (needsKvm) throw new KvmMissing(diagnosis, { hasKvm, hasWorked, cpu, trialProblem });
    const tsc_khz = findMachineType(architecture).needsTscKhz
      ? (knownKhz ?? (await measureTscKhz({ ...deps, signal })))
      : undefined;
    return {
      accelerator: "tcg",
      tsc_khz,
      detail: `tcg: ${diagnosis.cause}`,
      ...(hasKvm && { kvm_failed: true }),
    };
  };
  const last = known?.key === key && isFinal(deps, known, needsKvm) ? known : undefined;
  const outcome = last === undefined ? await tryHost() : withCurrentCpu(last);
  const { accelerator, tsc_khz: tscKhz } = outcome;
  const cpu = outcome.cpu ?? (await findHostCpu(deps, accelerator, signal));
  if (cpu !== last?.cpu) {
    const text = `${JSON.stringify({ key, ...outcome, format: FORMAT, cpu })}\n`;
    // A power cut must not make the host forget KVM, and a full disk must not keep it from its use.
    const flush = accelerator === "kvm" ? "file-and-folder" : "none";
    await replaceFile(path, text, { mode: 0o600, flush }).catch((err: unknown) =>
      deps.log.warn("the result of the trial boot was not stored", { err }),
    );
  }
  return { accelerator, tscKhz, trialProblem, hasKvm, cpu };
}

function toKey(deps: ChoiceDeps, boot: string, hasKvm: boolean): string {
  const { qemuVersion, assets, accelerator, cpu, isNested } = deps;
  const access = hasKvm ? "kvm" : accelerator === "emulation" ? accelerator : "no-kvm";
  const nested = hasKvm && isNested === true ? ["nested"] : [];
  return [boot, qemuVersion, assets.versions.guest_image_version, access, cpu, ...nested].join(" ");
}

function isFinal({ assets, isInDoubt }: ChoiceDeps, stored: Outcome, needsKvm: boolean): boolean {
  if (stored.accelerator === "kvm")
    return !isInDoubt && stored.format === FORMAT && stored.cpu !== undefined;
  // An emulated guest cannot boot without the frequency.
  const lacksKhz =
    findMachineType(assets.record.architecture).needsTscKhz && stored.tsc_khz === undefined;
  return !needsKvm && stored.kvm_failed !== true && !lacksKhz;
}

const withCurrentCpu = (stored: Outcome): Outcome =>
  stored.format === FORMAT ? stored : { ...stored, cpu: undefined };

/** Reads the host anew, because the cause changes while an operator applies the remedy. */
export function diagnoseHost(
  deps: Pick<ChoiceDeps, "assets" | "accelerator" | "cpuinfo" | "kvmDevice">,
  trialProblem: string | undefined,
): KvmDiagnosis {
  const { architecture } = deps.assets.record;
  if (architecture !== HOST_ARCHITECTURE) return diagnoseForeignGuests(architecture);
  if (deps.accelerator === "emulation") return CONFIGURED_EMULATION;
  return diagnoseKvm(readKvmHost(deps.cpuinfo, deps.kvmDevice), trialProblem);
}
