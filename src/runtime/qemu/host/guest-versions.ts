/** The versions that a guest depends on when one installed QEMU boots or restores it. */
import {
  ARM_FEATURES,
  AppError,
  type GuestSupport,
  describeArchitecture,
  findMachineNeed,
  formatCpuFeatures,
  formatTscMhz,
  getArchitecture,
} from "../../../domain/index.ts";
import {
  CPU_VERSIONS,
  describeGuestCpu,
  describeWholeModel,
  findModelProblem,
  listAccepted,
  toCpuArgument,
} from "./guest-cpu.ts";
import type { Chosen } from "./trial.ts";
import { describeCpuByFlags } from "../../old-guests/index.ts";

type Extra = Readonly<Record<string, string>>;

/** A restore checks these. Whether QEMU's release fits is decided by the load itself. */
const CHECKED = ["machine", "accelerator", ...CPU_VERSIONS];

/** The flags of AMD's and Intel's processors with which KVM gives a guest any frequency. */
const SCALES_TSC = /\btsc_scal(e|ing)\b/;

export class GuestVersions {
  /** As the node's fact has them. */
  readonly published: Extra;
  /** Those of a guest that boots now. */
  readonly ofBoot: Extra;
  readonly support: GuestSupport;
  /** Why no guest can boot. Saved guests may still run. */
  readonly bootProblem: string | undefined;
  readonly #chosen: Pick<Chosen, "accelerator" | "cpu">;

  constructor(
    qemu: {
      readonly qemuVersion: string;
      readonly cpuinfo: string;
      readonly architecture?: string;
    },
    chosen: Pick<Chosen, "accelerator" | "cpu"> & Partial<Pick<Chosen, "tscKhz">>,
    isNested: boolean,
  ) {
    const { accelerator, cpu } = chosen;
    const isKvm = accelerator === "kvm";
    const tscKhz = isKvm ? cpu.tsc_khz : chosen.tscKhz;
    this.#chosen = chosen;
    this.ofBoot = {
      qemu_version: qemu.qemuVersion,
      machine: describeArchitecture(getArchitecture(qemu)).machine,
      accelerator,
      // The first word of this version names the model for an import: see `parseCpu`.
      ...(isKvm
        ? { guest_cpu: cpu.digest }
        : { cpu_model: `${cpu.model} of QEMU ${qemu.qemuVersion}` }),
      ...describeGuestCpu(cpu, accelerator, isNested),
      ...(tscKhz !== undefined && { tsc_mhz: formatTscMhz(tscKhz) }),
    };
    this.published = {
      ...this.ofBoot,
      ...(isKvm && { cpu_model: describeCpuByFlags(qemu.cpuinfo) }),
    };
    this.support = {
      cpu_features: formatCpuFeatures(listAccepted(cpu, accelerator)),
      ...(cpu.arm !== undefined && { arm_features: ARM_FEATURES.format(cpu.arm.features) }),
      ...(cpu.address_bits !== undefined && { cpu_address_bits: cpu.address_bits }),
      ...(isKvm && SCALES_TSC.test(qemu.cpuinfo) && { scales_tsc: true }),
      cpu_models: cpu.models,
      unloadable_qemu: [],
    };
    this.bootProblem = findModelProblem(cpu, accelerator, isNested);
  }

  /**
   * Returns the versions with which a saved guest runs here.
   * @param model the name of the processor with which it was booted
   */
  ofRestore(saved: Extra, model: string): Extra {
    const { cpu } = this.#chosen;
    if (model !== cpu.model) return { ...saved, qemu_version: this.ofBoot["qemu_version"] ?? "" };
    const ofHost = Object.entries(this.ofBoot).filter(([name]) => !CPU_VERSIONS.includes(name));
    const ofGuest = Object.entries(saved).filter(([name]) => CPU_VERSIONS.includes(name));
    return {
      ...Object.fromEntries(ofHost),
      ...describeWholeModel(cpu),
      ...Object.fromEntries(ofGuest),
    };
  }

  /** @throws AppError size_unavailable */
  assertAddressable(memoryMib: number): void {
    // The machine has devices between 3 and 4 GiB.
    const maxMib = 2 ** (Number(this.ofBoot["cpu_address_bits"] ?? Infinity) - 20) - 1_024;
    if (memoryMib > maxMib)
      throw new AppError("size_unavailable", `a guest here can address at most ${maxMib} MiB`);
  }

  /** @throws AppError snapshot_incompatible */
  assertFits(saved: Extra): void {
    const needs = CHECKED.flatMap((name) => {
      const [was = "", is = ""] = [saved[name], this.ofBoot[name]];
      return was === "" || is === "" || was === is
        ? []
        : (findMachineNeed({ name, was, is }, saved, this.support) ?? []);
    });
    if (needs.length > 0)
      throw new AppError("snapshot_incompatible", `it needs ${needs.join(", ")}`);
  }

  toCpuArgument = (model: string, versions: Extra): string =>
    toCpuArgument(model, versions, this.#chosen.cpu, this.#chosen.accelerator);
}
