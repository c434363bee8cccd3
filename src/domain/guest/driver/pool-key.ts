/** Decides which starts share a pool of warm VMs. */
import type { DriverSnapshot, GuestSpec } from "./runtime-driver.ts";

/** Is equal for the starts that can use the same warm VMs. */
export const toPoolKey = (snapshot: DriverSnapshot, guest: GuestSpec): string => {
  const ports = [...guest.exposedPorts].sort((a, b) => a - b);
  const { isolated = false, network, cpuMillis, limits, skipsDiskSync, redirectedPorts } = guest;
  return JSON.stringify([
    snapshot.dir,
    ports,
    isolated,
    network,
    cpuMillis,
    limits,
    skipsDiskSync,
    redirectedPorts,
  ]);
};
