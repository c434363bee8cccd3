/**
 * The processor of one guest. Its kernel and programs adapt to the features that they find, so a
 * restore gives the guest exactly the features of its boot, on any host that has them.
 */
import { ARM_FEATURES, formatCpuFeatures, parseCpuFeatures } from "../../../domain/index.ts";
import { IDENTITY_NUMBERS, type HostCpu } from "./host-cpu.ts";
import type { Accelerator } from "../machines/machine-type.ts";

/** A snapshot's record has no longer versions. Guests do not get the features that do not fit. */
const MAX_VERSION_LENGTH = 256;
/** No processor has this instruction, and QEMU 9.1 stopped emulating it. */
const WITHDRAWN = ["pcommit"];
/**
 * These belong to the performance counters. KVM refuses their saved state on a host with fewer
 * counters, and QEMU then aborts.
 */
const COUNTERS = [
  ...["pdcm", "full-width-write", "arch-lbr", "ds", "ds-cpl", "dtes64"],
  ...["perfctr-core", "perfctr-nb", "perfmon-v2"],
];
/** Intel's register that says which of its flaws a processor lacks, and the bits of that. */
const ARCH_CAPABILITIES = `arch-capabilities rdctl-no ibrs-all rsba skip-l1dfl-vmentry ssb-no mds-no
  pschange-mc-no tsx-ctrl taa-no sbdr-ssdp-no fbsdp-no psdp-no fb-clear bhi-no pbrsb-no gds-no
  rfds-no rfds-clear its-no`.split(/\s+/);
/** With KVM. Intel's desktop processors have no more, and 512 GiB are enough for a guest. */
const MAX_ADDRESS_BITS = 39;
/** These models take whatever the host has. */
const HOST_MODELS = ["max", "host"];

/** The versions of a guest that describe its processor. A guest may lack any of them. */
export const CPU_VERSIONS = [
  ...["cpu_identity", "cpu_features", "cpu_address_bits", "cpu_counters"],
  ...["tsc_mhz", "arm_revision", "arm_features", "arm_steal_time"],
];
type GuestCpu = Readonly<Record<string, string>>;

/**
 * KVM imitates `arch-capabilities` on AMD, where QEMU 10.0.3 and 10.1 stopped passing it on. Linux
 * decides by the vendor there, so new guests do not get it, and saved guests continue without it.
 */
const listDispensable = (host: HostCpu, accelerator: Accelerator): readonly string[] =>
  accelerator === "kvm" && host.identity.startsWith("AuthenticAMD/") ? ARCH_CAPABILITIES : [];

/** Lists the features with which a saved guest runs here. */
export const listAccepted = (host: HostCpu, accelerator: Accelerator): string[] => [
  ...host.offered,
  ...listDispensable(host, accelerator),
];

const listUnwanted = (host: HostCpu, accelerator: Accelerator, isNested: boolean): string[] => [
  ...WITHDRAWN,
  ...COUNTERS,
  ...listDispensable(host, accelerator),
  ...(isNested ? [] : host.nested),
];

const describeWithout = (host: HostCpu, unwanted: readonly string[]): GuestCpu => ({
  cpu_identity: host.identity,
  cpu_features: formatCpuFeatures(
    host.features.filter((name) => !unwanted.includes(name)),
    MAX_VERSION_LENGTH,
  ),
});

/** Describes the processor of a guest that boots now. */
export function describeGuestCpu(
  host: HostCpu,
  accelerator: Accelerator,
  isNested: boolean,
): GuestCpu {
  const { address_bits: bits, arm } = host;
  return {
    ...describeWithout(host, listUnwanted(host, accelerator, isNested)),
    ...(bits !== undefined && {
      cpu_address_bits: String(accelerator === "kvm" ? Math.min(bits, MAX_ADDRESS_BITS) : bits),
      cpu_counters: "off",
    }),
    ...(arm !== undefined && {
      arm_revision: arm.revision,
      arm_features: ARM_FEATURES.format(arm.features, MAX_VERSION_LENGTH),
      // KVM counts it in a block of memory that no save of a running guest has.
      arm_steal_time: "off",
    }),
  };
}

/** What QEMU gives a guest whose versions name no features: all that the model has. */
export const describeWholeModel = (host: HostCpu): GuestCpu => describeWithout(host, WITHDRAWN);

/** Explains why no guest boots with the configured model. Emulation lacks parts of most models. */
export function findModelProblem(
  host: HostCpu,
  accelerator: Accelerator,
  isNested: boolean,
): string | undefined {
  if (accelerator !== "kvm" || HOST_MODELS.includes(host.model)) return undefined;
  const unwanted = listUnwanted(host, accelerator, isNested);
  const lacking = host.missing.filter((name) => !unwanted.includes(name));
  if (lacking.length === 0) return undefined;
  const advice = `choose another model, such as ${host.models[0] ?? "max"}`;
  return `this host lacks ${lacking.join(", ")} of guest_cpu ${host.model}: ${advice}`;
}

/** With KVM, `phys-bits` would print a warning on each host that has more. */
const toAddressOptions = (bits: number, accelerator: Accelerator): string[] =>
  accelerator === "kvm"
    ? ["host-phys-bits=on", `host-phys-bits-limit=${bits}`]
    : [`phys-bits=${bits}`];

/**
 * Returns QEMU's `-cpu`. The caller has checked that the host accepts the guest's processor.
 * @param model the name with which the guest was booted
 */
export function toCpuArgument(
  model: string,
  { cpu_identity, cpu_features, cpu_address_bits: bits, cpu_counters, arm_steal_time }: GuestCpu,
  host: HostCpu,
  accelerator: Accelerator,
): string {
  if (arm_steal_time === "off") return `${model},kvm-steal-time=off`;
  if (cpu_features === undefined || host.offered.length === 0) return model;
  const wanted = new Set(parseCpuFeatures(cpu_features));
  for (const name of listDispensable(host, accelerator))
    if (!host.offered.includes(name)) wanted.delete(name);
  // Of another model it is unknown what it has here, so every feature is named.
  const isOwn = model === host.model;
  const present = new Set(isOwn ? [...host.features, ...host.missing] : host.offered);
  const added = [...wanted].filter((name) => !isOwn || !present.has(name));
  // QEMU drops the many parts of vmx together with vmx.
  const isImplied = (name: string) => name.startsWith("vmx-") && !wanted.has("vmx");
  const removed = [...present].filter((name) => !wanted.has(name) && !isImplied(name));
  const numbers = (cpu_identity ?? host.identity).split("/").slice(1);
  return [
    model,
    // The identity may come from a bundle, and must not add other options.
    ...IDENTITY_NUMBERS.map((name, at) => `${name}=${Number(numbers[at])}`),
    ...added.map((name) => `${name}=on`),
    ...removed.map((name) => `${name}=off`),
    ...(cpu_counters === "off" ? ["pmu=off"] : []),
    ...(bits === undefined ? [] : toAddressOptions(Number(bits), accelerator)),
    // Otherwise QEMU drops a missing feature with only a warning.
    ...(accelerator === "kvm" && host.refuses_enforce !== true ? ["enforce=on"] : []),
  ].join();
}
