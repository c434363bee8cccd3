/** Lowers a guest's limits to the ceilings of its project. */
import type { ProjectPolicy } from "../../access/project-policy.ts";
import type { SandboxLimits } from "./sandbox-limits.ts";

const RATES = ["disk_bytes_per_s", "disk_iops", "network_bytes_per_s"] as const;

/** A rate without a limit gets the ceiling. Returns the same object if no rate is lowered. */
export const lowerLimits = (
  limits: SandboxLimits | undefined,
  policy: ProjectPolicy = {},
): SandboxLimits | undefined =>
  RATES.reduce((lowered, rate) => {
    const ceiling = policy[`max_${rate}`] ?? Infinity;
    return ceiling < (lowered?.[rate] ?? Infinity) ? { ...lowered, [rate]: ceiling } : lowered;
  }, limits);

/** Undefined without ceilings. */
export const toCeilings = (policy: ProjectPolicy | undefined): SandboxLimits | undefined =>
  lowerLimits(undefined, policy);
