/** Judges by the kernel's own account whether a VM's process is confined. */
import type { Finding } from "../../domain/index.ts";
import { readQemuLog } from "../../runtime/drivers.ts";

/** A daemon of root may leave this capability to QEMU, so that QEMU can open the VM's files. */
const CAP_DAC_OVERRIDE = 2n;

const readField = (status: string, name: string): string | undefined =>
  new RegExp(`^${name}:\\s+(\\S+)`, "m").exec(status)?.[1];

/** Takes /proc/PID/status of the VM and of its daemon, and lists what the VM lacks. */
export function listConfinementGaps(vm: string, daemon: string): string[] {
  // In a container every process has a filter. Linux reports their number since 5.9.
  const isFiltered =
    readField(vm, "Seccomp") === "2" &&
    Number(readField(vm, "Seccomp_filters") ?? 1) >
      Number(readField(daemon, "Seccomp_filters") ?? 0);
  const capabilities = BigInt(`0x${readField(vm, "CapPrm") ?? 0}`) & ~CAP_DAC_OVERRIDE;
  return [
    ...(isFiltered ? [] : ["has no seccomp filter of its own"]),
    ...(readField(vm, "NoNewPrivs") === "1" ? [] : ["may gain privileges"]),
    ...(capabilities === 0n ? [] : [`has the capabilities 0x${capabilities.toString(16)}`]),
  ];
}

/** Adds a warning if this host's QEMU has made a system call that the launcher does not list. */
export async function withRefusedCalls(finding: Finding, vmDir: string): Promise<Finding> {
  const { refusals } = await readQemuLog(vmDir);
  if (refusals.length === 0) return finding;
  const detail = [finding.detail, ...refusals].join("; ");
  if (finding.result !== "ok") return { ...finding, detail };
  const fix = "report these calls with the version of QEMU; see docs/operate/isolation.md";
  return { ...finding, result: "warn", detail, fix };
}
