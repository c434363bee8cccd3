/**
 * Decides which network rules of a sandbox a caller may change. The role `write` may change all of
 * them. The role `use` can only narrow them: the rules that it did not choose stay in the request
 * as `inherited_network`, which forks, snapshots and commits copy.
 */
import type { Caller } from "../access/roles.ts";
import { AppError } from "../base/errors.ts";
import { withoutFields, withoutUndefined } from "../base/fields.ts";
import type { NetworkChange } from "../base/network-schema.ts";
import { isWithin, isWithinAny, parseNetwork, parseNetworks } from "../base/networks.ts";
import { isDomain } from "../guest/network/host-pattern.ts";
import {
  type NetworkRules,
  applyNetworkChange,
  assertNetworkChange,
  extendAllowList,
  findMissingRules,
  withNetworkChange,
} from "../guest/egress/network-change.ts";
import {
  ALL_TRAFFIC,
  MAX_INHERITED_NETWORKS,
  isClosed,
  toGuestNetwork,
  type NetworkConfig,
} from "../guest/egress/network-rules.ts";
import type { SandboxRequest } from "../records/request-schema.ts";

const deniesAnything = (config: NetworkConfig | undefined): config is NetworkConfig =>
  toGuestNetwork(config).network !== undefined;

const toKey = (config: NetworkConfig | undefined): string => JSON.stringify(config);

/** Whether the rules certainly deny all that an entry of `allow_out` names. */
function deniesAll(config: NetworkConfig, wanted: string): boolean {
  const { allowOut = [], denyOut = [] } = toGuestNetwork(config).network ?? {};
  const deniesRest = denyOut.includes(ALL_TRAFFIC);
  const network = parseNetwork(wanted);
  // The addresses of domains are not known here.
  if (network === undefined || allowOut.some(isDomain)) return deniesRest && allowOut.length === 0;
  const isPartlyAllowed = parseNetworks(allowOut).some(
    (other) => isWithin(other, network) || isWithin(network, other),
  );
  return !isPartlyAllowed && (deniesRest || isWithinAny(network, parseNetworks(denyOut)));
}

/** Splits the rules into the sets that bind the role `use`, and the set that this role has chosen. */
function splitRules(spec: SandboxRequest): { binding: NetworkConfig[]; chosen?: NetworkConfig } {
  const { inherited_network: earlier = [], cube_network_config: last } = spec;
  if (spec.network_narrowed !== true) return { binding: [...earlier, last].filter(deniesAnything) };
  return { binding: earlier, chosen: toKey(last) === toKey(earlier.at(-1)) ? undefined : last };
}

function narrow(
  spec: SandboxRequest,
  change: NetworkChange,
  actor: string,
  options: ChangeOptions,
) {
  const refuse = (what: string) =>
    new AppError("forbidden", `${what}: lifting them needs the role write`, {
      meta: { role_needed: "write" },
    });
  const { binding, chosen = {} } = splitRules(spec);
  const denied = change.allow_out?.find((rule) => binding.some((set) => deniesAll(set, rule)));
  if (denied !== undefined)
    throw refuse(`the template's network rules deny ${denied}, and ${actor} can only narrow them`);
  const notChosen = findMissingRules([chosen], change.remove ?? []);
  if (findMissingRules(binding, notChosen).length < notChosen.length)
    throw refuse(`${actor} cannot remove the template's network rules`);
  const { cube_network_config: network, inherited_network: added } = applyNetworkChange(
    { cube_network_config: chosen },
    options.extendsAllowList ? extendAllowList({ cube_network_config: chosen }, change) : change,
    options.parent,
  );
  const inherited = [...new Map([...added, ...binding].map((set) => [toKey(set), set])).values()];
  if (inherited.length > MAX_INHERITED_NETWORKS) {
    const what = `the template has ${binding.length} sets of network rules`;
    throw refuse(`${what}, and ${actor} cannot add another`);
  }
  // A domain is valid only in a set that denies everything else.
  const allow_out = network.allow_out?.filter((rule) => isClosed(network) || !isDomain(rule));
  // Rules that deny nothing leave the template's, and the sandbox shows those.
  const own = deniesAnything(network)
    ? withoutUndefined({ ...network, allow_out })
    : (inherited.at(-1) ?? network);
  return {
    ...spec,
    cube_network_config: own,
    inherited_network: inherited,
    network_narrowed: true,
  };
}

export interface ChangeOptions {
  /** A lone `allow_out` extends the allow list, or begins one. Otherwise it only adds exceptions. */
  readonly extendsAllowList?: boolean;
  /** For the role `write`, `replace` returns to these rules, instead of to none. */
  readonly base?: NetworkRules | undefined;
  /** Pointer to the change in its request. */
  readonly parent?: string;
}

function changeAll(
  spec: SandboxRequest,
  change: NetworkChange,
  options: ChangeOptions,
): SandboxRequest {
  const { base, extendsAllowList, parent } = options;
  if (change.replace === true && base !== undefined) {
    const { cube_network_config, inherited_network } = base;
    const reset = { ...spec, cube_network_config, inherited_network };
    return changeAll(reset, { ...change, replace: false }, options);
  }
  const wanted = extendsAllowList ? extendAllowList(spec, change) : change;
  return withNetworkChange(withoutFields(spec, "network_narrowed"), wanted, parent);
}

/**
 * @param spec the request of a running sandbox
 * @throws AppError invalid_request; forbidden when the change names what the caller cannot lift
 */
export function withChangedNetwork(
  spec: SandboxRequest,
  change: NetworkChange,
  caller: Caller | undefined,
  options: ChangeOptions = {},
): SandboxRequest {
  const changed: SandboxRequest =
    caller?.role === "use"
      ? narrow(spec, change, caller.actor, options)
      : changeAll(spec, change, options);
  assertNetworkChange(change, options.parent, changed);
  return changed;
}

/**
 * @param template the request of a template or snapshot. All of its rules bind the role `use`, also
 *   those that a caller with that role had chosen for the sandbox that it was made from.
 * @throws AppError as `withChangedNetwork`
 */
export function withStartNetwork(
  template: SandboxRequest,
  change: NetworkChange | undefined,
  caller: Caller | undefined,
): SandboxRequest {
  const spec = withoutFields(template, "network_narrowed");
  return change ? withChangedNetwork(spec, change, caller, { parent: "/network" }) : spec;
}
