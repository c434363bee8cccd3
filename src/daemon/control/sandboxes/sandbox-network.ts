/** The rules for what a sandbox may reach: part of the request that started it. */
import {
  assertCapability,
  toGuestSpec,
  limitsWarning,
  networkWarning,
  type Log,
  type RuntimeDriver,
  type SandboxInfo,
  type SandboxRequest,
} from "../../../domain/index.ts";

export interface NetworkDeps {
  readonly driver: RuntimeDriver;
  /** True if no guest gets a network, whatever its request says. */
  readonly isolateGuests: boolean;
}

/** Describes the network in a sandbox's view, and what this node does not enforce. */
export function networkFacts(
  { cube_network_config: network, inherited_network = [], limits }: SandboxRequest,
  { driver, isolateGuests }: NetworkDeps,
): Pick<SandboxInfo, "network" | "inherited_network" | "warning"> {
  const warning = [
    networkWarning(network, driver, isolateGuests),
    limitsWarning(limits, driver.name, driver.isolation?.()),
  ]
    .filter((text) => text !== "")
    .join("; ");
  return {
    ...(network === undefined ? {} : { network }),
    ...(inherited_network.length === 0 ? {} : { inherited_network }),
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
    readonly next: SandboxRequest;
    readonly keep: (spec: SandboxRequest) => Promise<SandboxInfo>;
  },
  { driver, isolateGuests }: NetworkDeps,
): Promise<SandboxInfo> {
  const { sandboxId, spec, next, keep } = change;
  assertCapability(driver, "networkRules");
  const info = await keep(next);
  try {
    await driver.setNetwork(sandboxId, toGuestSpec(next, isolateGuests));
    return info;
  } catch (error) {
    await keep(spec);
    throw error;
  }
}

/**
 * Gives a filter to each sandbox that the driver lists as unfiltered.
 * @param apply gives a sandbox its current rules again
 */
export async function repairNetworks(
  apply: (sandboxId: string) => Promise<boolean>,
  { driver, log }: { readonly driver: RuntimeDriver; readonly log: Log },
): Promise<void> {
  for (const sandbox_id of driver.listUnfiltered?.() ?? []) {
    try {
      if (await apply(sandbox_id)) log.info("a sandbox has a new network filter", { sandbox_id });
    } catch (err) {
      log.warn("a sandbox has no network filter", { sandbox_id, err });
    }
  }
}
