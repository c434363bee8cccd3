/**
 * Applies a project's policy to a guest. The policy is never part of a request, so snapshots and
 * templates do not keep it, and a guest has its own settings again when the policy is lifted.
 */
import type { ProjectPolicy } from "../access/project-policy.ts";
import { AppError } from "../base/errors.ts";
import { invalidField } from "../base/field-problems.ts";
import { capabilityAction, type DriverCapabilities } from "../guest/driver/capabilities.ts";
import type { GuestSpec } from "../guest/driver/runtime-driver.ts";
import { assertNetwork, toGuestNetwork } from "../guest/egress/network-rules.ts";
import { lowerLimits, toCeilings } from "../guest/resources/rate-ceilings.ts";

export function withProjectPolicy(guest: GuestSpec, policy: ProjectPolicy | undefined): GuestSpec {
  if (policy === undefined) return guest;
  const ceilings = toCeilings(policy);
  const limited = ceilings
    ? { ...guest, ceilings, limits: lowerLimits(guest.limits, policy) }
    : guest;
  const { isolated, network: project } = toGuestNetwork(policy.network ?? {});
  // Rules would give a network to a guest that its node isolates.
  if (project === undefined || (guest.isolated === true && guest.network === undefined))
    return limited;
  return {
    ...limited,
    isolated: guest.isolated === true || isolated === true,
    network: { allowOut: [], denyOut: [], ...guest.network, project },
  };
}

/**
 * Checks the rules of a request that sets a policy, and replaces empty rules with null.
 * @throws AppError invalid_request
 */
export function normalizePolicy<T extends ProjectPolicy>(request: T): T {
  const { network } = request;
  if (!network) return request;
  assertNetwork(network, "/network");
  if (toGuestNetwork(network).network !== undefined) return request;
  if (!network.allow_out?.length) return { ...request, network: null };
  // The operator would take such rules for an allow list.
  throw invalidField(
    "/network/allow_out",
    "has no effect unless internet access is off or something is denied",
  );
}

/** @throws AppError driver_unsupported */
export function assertDriverEnforces(
  { name, capabilities }: { readonly name: string; readonly capabilities: DriverCapabilities },
  policy: ProjectPolicy | undefined,
): void {
  if (policy === undefined || !capabilities.runsGuests) return;
  for (const needed of [
    policy.network && "networkRules",
    toCeilings(policy) && "rateLimits",
  ] as const) {
    if (!needed || capabilities[needed]) continue;
    const text = `the driver ${name} cannot ${capabilityAction(needed)}, which the project's policy needs`;
    throw new AppError("driver_unsupported", text);
  }
}
