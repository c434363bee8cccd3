/**
 * Describes the CPU that a guest sees as earlier releases did, whose snapshots have no list of
 * features. Under KVM, `-cpu max` depends on the host's CPU; under TCG it is QEMU's own.
 */
import { createHash } from "node:crypto";
import type { Accelerator } from "../machines/machine-type.ts";

const IDENTITY = ["vendor_id", "cpu family", "model", "stepping"];

/** @param cpuinfo content of `/proc/cpuinfo`, possibly incomplete */
export function cpuModel(
  accelerator: Accelerator | undefined,
  cpu: string,
  { qemuVersion, cpuinfo }: { readonly qemuVersion: string; readonly cpuinfo: string },
): string {
  if (accelerator === undefined) return "";
  return accelerator === "tcg" ? `${cpu} of QEMU ${qemuVersion}` : hostCpu(cpuinfo);
}

/** Returns a blank, which stands for an unknown version, when the host does not report its CPU. */
function hostCpu(cpuinfo: string): string {
  const [first = ""] = cpuinfo.split(/\n\s*\n/);
  const fields = new Map(
    first.split("\n").map((line) => {
      const [name = "", value = ""] = line.split(/:(.*)/);
      return [name.trim(), value.trim()] as const;
    }),
  );
  const flags = fields.get("flags");
  if (flags === undefined) return "";
  const [vendor, ...numbers] = IDENTITY.map((name) => fields.get(name) ?? "?");
  // The kernel's order of the flags has no meaning.
  const sorted = [...new Set(flags.split(/\s+/))].sort().join(" ");
  const digest = createHash("sha256").update(sorted).digest("hex").slice(0, 16);
  return `max of ${vendor} ${numbers.join("/")} flags ${digest}`;
}
