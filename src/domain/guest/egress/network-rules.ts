/**
 * Rules for what a sandbox may reach: how they are written, and how they work together. A
 * destination in `allow_out` is allowed; any other destination in `deny_out` is not; the rest is,
 * unless `allow_internet_access` is false, which means the same as `0.0.0.0/0` in `deny_out`.
 */
import type { z } from "zod";
import { AppError, type FieldProblem } from "../../base/errors.ts";
import { isV4Network, parseNetwork, V4_BITS } from "../../base/networks.ts";
import { isDomain } from "../network/host-pattern.ts";
import type { GuestNetwork, GuestSpec, RuntimeDriver } from "../driver/runtime-driver.ts";
import { formatProblems } from "../../base/field-problems.ts";
import type { networkConfigSchema } from "../../base/network-schema.ts";

export type NetworkConfig = z.infer<typeof networkConfigSchema>;

/** Most sets of rules that a sandbox inherits from templates. The filter has room for that many. */
export const MAX_INHERITED_NETWORKS = 3;

/** Names every destination, also those with IPv6. */
export const ALL_TRAFFIC = "0.0.0.0/0";
const WITHOUT_EFFECT =
  "names a domain, which has no effect unless internet access is off or deny_out has 0.0.0.0/0";

const isAll = (rule: string): boolean => {
  const network = parseNetwork(rule);
  return network !== undefined && isV4Network(network) && network.bits === V4_BITS;
};

/** Whether everything is denied that no rule allows. */
export const isClosed = ({ allow_internet_access, deny_out = [] }: NetworkConfig): boolean =>
  allow_internet_access === false || deny_out.some(isAll);

function findRuleProblem(list: "allow_out" | "deny_out", rule: string, closed: boolean): string {
  if (parseNetwork(rule) !== undefined) return "";
  if (list === "allow_out" && isDomain(rule)) return closed ? "" : WITHOUT_EFFECT;
  if (isDomain(rule)) {
    return "must be an address or a network: deny 0.0.0.0/0 and allow the domains that are needed";
  }
  const domain = list === "allow_out" ? ", or a domain such as *.example.com" : "";
  return (
    `must be an address such as 203.0.113.7 or a network such as 10.0.0.0/8 or 2001:db8::/32` +
    `${domain}; ${JSON.stringify(rule)} is none`
  );
}

/** Lists the invalid rules of a request. */
export function networkProblems(
  config: NetworkConfig = {},
  parent = "/cube_network_config",
): FieldProblem[] {
  const closed = isClosed(config);
  return (["allow_out", "deny_out"] as const).flatMap((list) =>
    (config[list] ?? []).flatMap((rule, index) => {
      const detail = findRuleProblem(list, rule, closed);
      const pointer = `${parent}/${list}/${index}`;
      return detail === "" ? [] : [{ pointer, detail }];
    }),
  );
}

/** Only new requests are validated, so stored rules may be invalid. Those are left out. */
function toEffectiveRules(config: NetworkConfig): GuestNetwork {
  const isNetwork = (rule: string) => parseNetwork(rule) !== undefined;
  const trimmed = (rules: readonly string[] = []) => rules.map((rule) => rule.trim());
  const allowOut = trimmed(config.allow_out).filter((rule) => isNetwork(rule) || isDomain(rule));
  const denied = trimmed(config.deny_out).filter(isNetwork);
  if (!isClosed(config)) return { allowOut, denyOut: denied };
  // A guest that may reach anything may also ask its name server, unless that address is denied.
  const addresses = denied.filter((rule) => parseNetwork(rule)?.bits === 128);
  return { allowOut, denyOut: [ALL_TRAFFIC, ...(allowOut.length === 0 ? [] : addresses)] };
}

/**
 * Describes the network of a guest.
 * @param isolate cuts the guest off from the network whatever its rules say
 * @param inheritedConfigs further rules, each of which must allow a destination as well
 */
export function toGuestNetwork(
  config: NetworkConfig = {},
  isolate = false,
  inheritedConfigs: readonly NetworkConfig[] = [],
): Pick<GuestSpec, "isolated" | "network"> {
  if (isolate) return { isolated: true };
  const own = toEffectiveRules(config);
  const inherited = inheritedConfigs.map(toEffectiveRules);
  const all = [own, ...inherited];
  if (all.every(({ denyOut }) => denyOut.length === 0)) return { isolated: false };
  const isolated = all.some(deniesEverything);
  return { isolated, network: inherited.length === 0 ? own : { ...own, inherited } };
}

const deniesEverything = ({ allowOut, denyOut }: GuestNetwork): boolean =>
  allowOut.length === 0 && denyOut.includes(ALL_TRAFFIC);

/**
 * Combines a guest's own and inherited rules, for a driver that takes one set.
 * @throws AppError driver_unsupported when no single set has the same effect
 */
export function toSingleRuleSet({ inherited = [], project, ...own }: GuestNetwork): GuestNetwork {
  const denying = [own, ...inherited, ...(project ? [project] : [])].filter(
    ({ denyOut }) => denyOut.length > 0,
  );
  const sets = [...new Map(denying.map((network) => [JSON.stringify(network), network])).values()];
  const strictest = sets.length <= 1 ? (sets[0] ?? own) : sets.find(deniesEverything);
  if (strictest !== undefined) return strictest;
  if (sets.every(({ allowOut }) => allowOut.length === 0)) {
    return { allowOut: [], denyOut: [...new Set(sets.flatMap(({ denyOut }) => denyOut))] };
  }
  if (project !== undefined) {
    const text =
      "this node's driver cannot combine a sandbox's network rules with its project's when one of them has allow_out";
    throw new AppError("driver_unsupported", text);
  }
  throw new AppError(
    "driver_unsupported",
    "this node's driver cannot combine a sandbox's new network rules with its earlier rules when " +
      "one of them has allow_out: replace all rules, which needs the role write",
  );
}

/**
 * Explains which of a guest's rules are not applied on this node; blank if all are.
 */
export function networkWarning(
  config: NetworkConfig | undefined,
  driver: Pick<RuntimeDriver, "name" | "capabilities">,
  isolate = false,
): string {
  if (config === undefined) return "";
  const { isolation, networkRules } = driver.capabilities;
  const { isolated, network } = toGuestNetwork(config, isolate && isolation);
  const lost = networkProblems(config).filter(({ detail }) => detail !== WITHOUT_EFFECT);
  const isEnforced = network === undefined || networkRules;
  const isCutOff = isolated === true && isolation;
  return [
    ...(lost.length === 0 ? [] : [`network rules are not applied: ${formatProblems(lost)}`]),
    ...(isEnforced || isCutOff
      ? []
      : [`network rules are not enforced by this node's driver (${driver.name})`]),
    ...(isolate && (config.allow_out ?? []).length > 0
      ? ["allow_out has no effect, because this node isolates all guests (guest_network)"]
      : []),
  ].join("; ");
}
