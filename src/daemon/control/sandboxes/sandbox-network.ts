/** The rules for what a sandbox may reach: part of the request that started it. */
import {
  assertCapability,
  toGuestSpec,
  networkWarning,
  type NetworkConfig,
  type RuntimeDriver,
  type SandboxInfo,
  type SandboxRequest,
} from "../../../domain/index.ts";

export interface NetworkDeps {
  readonly driver: RuntimeDriver;
  /** True if no guest gets a network, whatever its request says. */
  readonly isolateGuests: boolean;
}

/** Describes the network in a sandbox's view. */
export function networkFacts(
  { cube_network_config: network }: SandboxRequest,
  { driver, isolateGuests }: NetworkDeps,
): Pick<SandboxInfo, "network" | "warning"> {
  const warning = networkWarning(network, driver, isolateGuests);
  return {
    ...(network === undefined ? {} : { network }),
    ...(warning === "" ? {} : { warning }),
  };
}

/**
 * Changes the rules of a running sandbox. They are stored first, so that a rollback or a snapshot
 * after a crash does not bring back the old ones.
 * @throws AppError driver_unsupported, sandbox_unavailable; the old rules then stay
 */
export async function changeNetwork(
  change: {
    readonly sandboxId: string;
    readonly spec: SandboxRequest;
    readonly network: NetworkConfig;
    readonly keep: (spec: SandboxRequest) => Promise<SandboxInfo>;
  },
  { driver, isolateGuests }: NetworkDeps,
): Promise<SandboxInfo> {
  const { sandboxId, spec, keep } = change;
  assertCapability(driver, "networkRules");
  const next = { ...spec, cube_network_config: change.network };
  const info = await keep(next);
  try {
    await driver.setNetwork(sandboxId, toGuestSpec(next, isolateGuests));
    return info;
  } catch (error) {
    await keep(spec);
    throw error;
  }
}
