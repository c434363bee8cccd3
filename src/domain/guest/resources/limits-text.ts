/** Describes a sandbox's hard limits, and those of them that its node does not enforce. */
import { formatBytes } from "../../base/bytes.ts";
import type { HostIsolation } from "../../node/isolation.ts";
import type { SandboxLimits } from "./sandbox-limits.ts";

/** Blank without limits. */
export function formatLimits(limits: SandboxLimits = {}): string {
  const {
    cpu_millis: cpu,
    disk_bytes_per_s: bytes,
    disk_iops: requests,
    network_bytes_per_s: network,
  } = limits;
  return [
    ...(cpu === undefined ? [] : [`${cpu} millicores`]),
    ...(bytes === undefined ? [] : [`disk ${formatBytes(bytes)}/s`]),
    ...(requests === undefined ? [] : [`disk ${requests} requests/s`]),
    ...(network === undefined ? [] : [`network ${formatBytes(network)}/s`]),
  ].join(", ");
}

/**
 * Blank when all limits are enforced.
 * @param isolation undefined for a driver that runs no VMs of its own
 */
export function limitsWarning(
  limits: SandboxLimits | undefined,
  driver: string,
  isolation: HostIsolation | undefined,
): string {
  if (formatLimits(limits) === "") return "";
  if (isolation === undefined) return `limits are not enforced by this node's driver (${driver})`;
  const isEnforced =
    limits?.cpu_millis === undefined || isolation.cgroup_controllers.includes("cpu");
  return isEnforced ? "" : "the processor limit is not enforced, because this node has no cgroups";
}
