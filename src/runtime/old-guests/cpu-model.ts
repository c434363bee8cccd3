/**
 * Snapshots of 0.1.0 that were made with KVM have no list of features. They name the host's CPU by
 * the flags of its kernel, and fit a node that publishes the same text.
 */
import { createHash } from "node:crypto";

const IDENTITY = ["vendor_id", "cpu family", "model", "stepping"];

/**
 * Returns a blank, which stands for an unknown version, when the host does not report its CPU.
 * @param cpuinfo content of `/proc/cpuinfo`, possibly incomplete
 */
export function describeCpuByFlags(cpuinfo: string): string {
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
