/** The capabilities of the nodes and drivers that tests make up. */
import {
  DRIVER_CAPABILITIES,
  formatCapabilities,
  toCapabilities,
  type DriverCapabilities,
} from "../../src/domain/index.ts";

const COMMON = ["snapshot", "rollback", "transfer"] as const;

/** Tests that need one of these say so. */
const OPTIONAL = new Set([
  "restart",
  "restartPolicy",
  "diskSync",
  "rateLimits",
  "bootSnapshot",
  "sleep",
  "onDemand",
  "baseSnapshot",
  "resize",
  "move",
]);

export function basicCapabilities(driver: string): DriverCapabilities {
  if (driver === "rootfs") return toCapabilities([...COMMON, "pause", "fork", "commit"]);
  if (driver === "exec")
    return toCapabilities([...COMMON, "runsGuests", "isolation", "networkRules", "guestAccess"]);
  return toCapabilities(DRIVER_CAPABILITIES.filter((name) => !OPTIONAL.has(name)));
}

/** Returns the fields of a node's fact that describe its driver. */
export const driverFields = (driver: string) => ({
  driver,
  driver_capabilities: formatCapabilities(basicCapabilities(driver)),
});
