/**
 * The processor of one guest. Its kernel and programs adapt to the features that they find, so a
 * restore gives the guest exactly the features of its boot, on any host that has them.
 */
import { formatCpuFeatures, parseCpuFeatures } from "../../../domain/index.ts";
import { IDENTITY_NUMBERS, type HostCpu } from "./host-cpu.ts";
import type { Accelerator } from "./machines/machine-type.ts";

/** A snapshot's record has no longer versions. Guests do not get the features that do not fit. */
const MAX_VERSION_LENGTH = 256;
/** No processor has this instruction, and QEMU 9.1 stopped emulating it. */
const WITHDRAWN = ["pcommit"];
/** These models take whatever the host has. */
const HOST_MODELS = ["max", "host"];

/** Two of a guest's versions. */
export type GuestCpu = Readonly<Record<"cpu_identity" | "cpu_features", string>>;

const listUnwanted = (host: HostCpu, isNested: boolean): string[] => [
  ...WITHDRAWN,
  ...(isNested ? [] : host.nested),
];

export function describeGuestCpu(host: HostCpu, isNested: boolean): GuestCpu {
  const unwanted = listUnwanted(host, isNested);
  const features = host.features.filter((name) => !unwanted.includes(name));
  return {
    cpu_identity: host.identity,
    cpu_features: formatCpuFeatures(features, MAX_VERSION_LENGTH),
  };
}

/** Explains why no guest boots with the configured model. Emulation lacks parts of most models. */
export function findModelProblem(
  host: HostCpu,
  accelerator: Accelerator,
  isNested: boolean,
): string | undefined {
  if (accelerator !== "kvm" || HOST_MODELS.includes(host.model)) return undefined;
  const lacking = host.missing.filter((name) => !listUnwanted(host, isNested).includes(name));
  if (lacking.length === 0) return undefined;
  const advice = `choose another model, such as ${host.models[0] ?? "max"}`;
  return `this host lacks ${lacking.join(", ")} of guest_cpu ${host.model}: ${advice}`;
}

/**
 * Returns QEMU's `-cpu`. The caller has checked that the host offers the guest's features.
 * @param model the name with which the guest was booted
 */
export function toCpuArgument(
  model: string,
  { cpu_identity, cpu_features }: Partial<GuestCpu>,
  host: HostCpu,
  accelerator: Accelerator,
): string {
  if (cpu_features === undefined || host.offered.length === 0) return model;
  const wanted = new Set(parseCpuFeatures(cpu_features));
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
    // Otherwise QEMU drops a missing feature with only a warning.
    ...(accelerator === "kvm" && host.refuses_enforce !== true ? ["enforce=on"] : []),
  ].join();
}
