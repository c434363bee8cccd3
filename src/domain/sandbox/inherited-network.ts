/**
 * Gives a sandbox other network rules than those of its template. The role `write` replaces the
 * rules. The role `use` can only narrow them: the rules that it did not choose stay in the request
 * as `inherited_network`, which forks, snapshots and commits copy.
 */
import type { Caller } from "../access/roles.ts";
import { AppError } from "../base/errors.ts";
import { isWithin, isWithinAny, parseNetwork, parseNetworks } from "../base/networks.ts";
import { isDomain } from "../guest/network/host-pattern.ts";
import {
  ALL_TRAFFIC,
  MAX_INHERITED_NETWORKS,
  toGuestNetwork,
  type NetworkConfig,
} from "../guest/egress/network-rules.ts";
import type { SandboxRequest } from "../records/request-schema.ts";

const deniesAnything = (config: NetworkConfig | undefined): config is NetworkConfig =>
  toGuestNetwork(config).network !== undefined;

/** Whether the rules certainly deny all that an entry of `allow_out` names. */
function deniesAll(config: NetworkConfig, wanted: string): boolean {
  const { allowOut = [], denyOut = [] } = toGuestNetwork(config).network ?? {};
  const isClosed = denyOut.includes(ALL_TRAFFIC);
  const network = parseNetwork(wanted);
  // The addresses of domains are not known here.
  if (network === undefined || allowOut.some(isDomain)) return isClosed && allowOut.length === 0;
  const isPartlyAllowed = parseNetworks(allowOut).some(
    (one) => isWithin(one, network) || isWithin(network, one),
  );
  return !isPartlyAllowed && (isClosed || isWithinAny(network, parseNetworks(denyOut)));
}

function narrow(spec: SandboxRequest, network: NetworkConfig, actor: string): SandboxRequest {
  const { inherited_network: earlier = [], cube_network_config: last } = spec;
  const all = spec.network_narrowed === true ? earlier : [...earlier, last].filter(deniesAnything);
  const inherited = [...new Map(all.map((one) => [JSON.stringify(one), one])).values()];
  const denied = network.allow_out?.find((rule) => inherited.some((one) => deniesAll(one, rule)));
  if (denied !== undefined || inherited.length > MAX_INHERITED_NETWORKS) {
    const what =
      denied === undefined
        ? `the template has ${inherited.length} sets of network rules, and ${actor} cannot add another`
        : `the template's network rules deny ${denied}, and ${actor} can only narrow them`;
    throw new AppError("forbidden", `${what}: replacing them needs the role write`, {
      meta: { role_needed: "write" },
    });
  }
  // Rules that deny nothing leave the template's, and the sandbox shows those.
  const own = deniesAnything(network) ? network : (inherited.at(-1) ?? network);
  return {
    ...spec,
    cube_network_config: own,
    inherited_network: inherited,
    network_narrowed: true,
  };
}

/**
 * @param spec the request of a running sandbox
 * @throws AppError forbidden when `allow_out` names what the caller cannot allow
 */
export function withChangedNetwork(
  spec: SandboxRequest,
  network: NetworkConfig,
  caller: Caller | undefined,
): SandboxRequest {
  if (caller?.role === "use") return narrow(spec, network, caller.actor);
  const { inherited_network: _inherited, network_narrowed: _narrowed, ...rest } = spec;
  return { ...rest, cube_network_config: network };
}

/**
 * @param template the request of a template or snapshot. All of its rules bind the role `use`, also
 *   those that a caller with that role had chosen for the sandbox that it was made from.
 * @throws AppError as `withChangedNetwork`
 */
export function withStartNetwork(
  template: SandboxRequest,
  network: NetworkConfig | undefined,
  caller: Caller | undefined,
): SandboxRequest {
  const { network_narrowed: _narrowed, ...spec } = template;
  return network === undefined ? spec : withChangedNetwork(spec, network, caller);
}
