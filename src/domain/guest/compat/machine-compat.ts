/** Decides whether a host's hypervisor and processor can continue a saved guest. */
import type { GuestSupport } from "../../node/guest-support.ts";
import { ARM_FEATURES, listMissingFeatures } from "./cpu-features.ts";
import { DEFAULT_GUEST_SUBNET, SUBNET_VERSION } from "../network/guest-subnet.ts";

type Extra = Readonly<Record<string, string>>;

/** Drops the patch level: 7.2.22 is of the release 7.2. */
export const toQemuRelease = (version = ""): string => version.replace(/(\d+\.\d+)\.\d\S*$/, "$1");

/** `cpu_identity` has the vendor, then numbers such as the family, which a restore sets. */
const toVendor = (identity: string): string => identity.split("/")[0] ?? "";

/** On arm64, `cpu_identity` ends in a digest that changes when the kernel names another feature. */
const toArmPart = (identity: string): string => identity.replace(/ [0-9a-f]{16}$/, "");

/** About 1 % of a counter's frequency. Nominal frequencies are multiples of it. */
const TSC_STEP_MHZ = 25;

/** Rounds a measured frequency, so that equal hosts have equal versions. */
export const formatTscMhz = (khz: number): string =>
  String(Math.round(khz / 1_000 / TSC_STEP_MHZ) * TSC_STEP_MHZ);

function describeFeatures(missing: readonly string[]): string | undefined {
  if (missing.length === 0) return undefined;
  return `the processor feature${missing.length > 1 ? "s" : ""} ${missing.join(", ")}`;
}

/**
 * Explains why one of the driver's versions, in which guest and host differ, keeps the guest from
 * running. Undefined if it does not.
 * @param support absent for other drivers, which demand equal versions
 * @returns the words that complete "it needs …"
 */
export function findMachineNeed(
  { name, was, is }: { readonly name: string; readonly was: string; readonly is: string },
  saved: Extra,
  support: GuestSupport | undefined,
): string | undefined {
  const other = `${name} ${was} instead of ${is}`;
  if (support === undefined) return other;
  switch (name) {
    case "qemu_version": {
      const release = toQemuRelease(was);
      const isRefused = support.unloadable_qemu.includes(release);
      return isRefused ? `QEMU ${release}, whose saved guests QEMU ${is} cannot load` : undefined;
    }
    case "cpu_features":
      return describeFeatures(listMissingFeatures(was, support.cpu_features ?? is));
    case "arm_features":
      return describeFeatures(ARM_FEATURES.listMissing(was, support.arm_features ?? is));
    case "cpu_address_bits": {
      const offered = support.cpu_address_bits ?? is;
      if (/^[1-9]\d$/.test(was) && Number(was) <= Number(offered)) return undefined;
      return `physical addresses of ${was} bits instead of ${offered}`;
    }
    // A guest learns the frequency only at its boot. Equal hosts may round to neighbouring steps.
    case "tsc_mhz":
      return support.scales_tsc === true || Math.abs(Number(was) - Number(is)) <= TSC_STEP_MHZ
        ? undefined
        : `a time stamp counter of ${was} MHz instead of ${is}`;
    case "cpu_identity":
      // `arm_features` is compared instead of the digest, and KVM checks the rest at the load.
      if (support.arm_features !== undefined && toArmPart(was) === toArmPart(is)) return undefined;
      // Under emulation the vendor is that of the guest's own model, on every host.
      if (saved["accelerator"] === "tcg" || toVendor(was) === toVendor(is)) return undefined;
      return `a processor of ${toVendor(was)} instead of ${toVendor(is)}`;
    // These decide for a guest without a list of features. Under emulation they end in QEMU's version.
    case "cpu_model":
    case "guest_cpu":
      return "cpu_features" in saved || toQemuRelease(was) === toQemuRelease(is)
        ? undefined
        : other;
    default:
      return other;
  }
}

/** Is equal for two hosts on which a boot gives the same machine. */
export const toMachineKey = (extra: Extra = {}): string =>
  JSON.stringify(
    "cpu_features" in extra
      ? [
          toQemuRelease(extra["qemu_version"]),
          extra["machine"],
          extra["accelerator"],
          extra["cpu_identity"],
          extra["cpu_features"],
          extra["cpu_address_bits"],
          extra["tsc_mhz"],
          ...[extra[SUBNET_VERSION]].filter(
            (subnet) => subnet !== undefined && subnet !== DEFAULT_GUEST_SUBNET,
          ),
        ]
      : extra,
  );

/** Versions without features pass, because compat demands that those are equal. */
export const isSameMachine = (extra: Extra = {}, other: Extra = {}): boolean =>
  !("cpu_features" in extra && "cpu_features" in other) ||
  toMachineKey(extra) === toMachineKey(other);
