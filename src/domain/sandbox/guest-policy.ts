/**
 * Applies a project's policy to a guest. The policy is never part of a request, so snapshots and
 * templates do not keep it, and a guest has its own settings again when the policy is lifted.
 */
import type { ProjectPolicy } from "../access/project-policy.ts";
import type { ChangeProjectRequest } from "../access/project.ts";
import { AppError } from "../base/errors.ts";
import { capabilityAction, type DriverCapabilities } from "../guest/driver/capabilities.ts";
import type { GuestSpec } from "../guest/driver/runtime-driver.ts";
import { changeSingleSet, extendAllowList } from "../guest/egress/network-change.ts";
import { toGuestNetwork } from "../guest/egress/network-rules.ts";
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
 * Gives a request the project's complete network rules in place of its change, or null for none.
 * @param present the project's policy before the request
 * @throws AppError invalid_request
 */
export function normalizePolicy<T extends ChangeProjectRequest>(
  request: T,
  present: ProjectPolicy = {},
): T {
  if (!request.network) return request;
  const before = { cube_network_config: present.network ?? undefined };
  const network = changeSingleSet(before, extendAllowList(before, request.network), "/network");
  return { ...request, network: toGuestNetwork(network).network === undefined ? null : network };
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
