/**
 * Applies the network rules to addresses that the proxy has resolved. It reads the text that the
 * filter gets, so that the order of the rules has one definition.
 */
import {
  type GuestNetwork,
  HTTP_PORTS,
  type Network,
  type NodeNetwork,
  V4_BITS,
  isOfDomain,
  isV4Network,
  isWithin,
  isWithinAny,
  mayBePublicName,
  parseDestination,
  parseNetwork,
  parseNetworks,
  toV4Address,
} from "../../domain/index.ts";
import {
  LOOPBACK,
  NOT_PUBLIC,
  VERDICTS,
  formatGuestRules,
  formatNodeRules,
  isHostLoopback,
} from "../../runtime/network/filter-rules.ts";

/** The host's kernel takes all of these for its loopback. */
const OWN = parseNetworks(["127.0.0.0/8", "0.0.0.0/8", "::/127"]);
const LINK_LOCAL = parseNetworks(["169.254.0.0/16", "fe80::/10"]);
const NAT64 = parseNetworks(["64:ff9b::/96"]);

export interface Target {
  readonly address: string;
  readonly port: number;
  /** The name that has this address. */
  readonly name?: string | undefined;
}

export const isPublicAddress = (address: string): boolean =>
  parseNetworks([address]).some((network) => !isWithinAny(network, NOT_PUBLIC));

/** Whether a rule about that network, with that verdict, applies to the destination. */
type NetworkMatch = (outer: Network, verdict: number) => boolean;

function passes(rules: string, matches: NetworkMatch, port: number, name?: string): boolean {
  const hasPort = (text: string | undefined) => text === "0" || Number(text) === port;
  let verdict: string | undefined;
  for (const line of rules.split("\n")) {
    const [verb, first = "", ...rest] = line.split(" ");
    if (verb === "otherwise") {
      if ((verdict ?? first) !== "0") return false;
      verdict = undefined;
    } else if (
      verb === "domain" &&
      name !== undefined &&
      hasPort(rest[0]) &&
      isOfDomain(name, first.toLowerCase())
    )
      verdict ??= "0";
    else if (verb === "net" && verdict === undefined && hasPort(rest[1])) {
      const outer = { address: [...Buffer.from(first, "hex")], bits: Number(rest[0]) };
      if (matches(outer, Number(rest[2]))) verdict = rest[2];
    }
  }
  return true;
}

/** Whether the filter would pass the guest's own query for that name. */
export function allowsQuery(
  node: NodeNetwork,
  guest: GuestNetwork | undefined,
  name: string,
  subnet?: string,
): boolean {
  let isListed = false;
  for (const line of (formatNodeRules(node) + formatGuestRules(guest, [], subnet)).split("\n")) {
    const [verb, first = "", forAllNames, forOtherNames = "0"] = line.split(" ");
    if (verb === "domain") isListed ||= isOfDomain(name, first.toLowerCase());
    if (verb !== "otherwise") continue;
    if (forAllNames !== "0" || (!isListed && forOtherNames !== "0")) return false;
    isListed = false;
  }
  return true;
}

const containing =
  (network: Network): NetworkMatch =>
  (outer) =>
    isWithin(network, outer);

const allowsAll: NetworkMatch = (outer, verdict) =>
  verdict === VERDICTS.pass && isV4Network(outer) && outer.bits === V4_BITS;

export const allowsAllNames = (guest: GuestNetwork | undefined, port: number): boolean =>
  passes(formatGuestRules(guest), allowsAll, port);

/** The node's own denials of hosts, and of special and attached networks, are left to its proxy. */
const deniesSomePublic: NetworkMatch = (outer, verdict) =>
  ![VERDICTS.pass, VERDICTS.host, VERDICTS.notPublic, VERDICTS.attached].some(
    (code) => code === verdict,
  ) && !isWithinAny(outer, NOT_PUBLIC);

/**
 * Decides about a name that only the node's proxy can resolve. It must be allowed whichever public
 * address it has. Returns undefined if it is.
 */
export function findNameRefusal(
  node: NodeNetwork,
  guest: GuestNetwork | undefined,
  name: string,
  port: number,
): string | undefined {
  const rules = formatNodeRules(node) + formatGuestRules(guest);
  if (!passes(rules, allowsAll, port, name))
    return `the network rules of the node, the project or the sandbox deny ${name}:${port}`;
  const unknown = `the node cannot resolve ${name}`;
  if (!passes(rules, (...rule) => allowsAll(...rule) || deniesSomePublic(...rule), port, name))
    return `${unknown}, so it cannot apply the rules that deny public addresses`;
  const isListed = node.allow
    .flatMap((text) => parseDestination(text) ?? [])
    .some(
      (rule) =>
        "domain" in rule &&
        isOfDomain(name, rule.domain.toLowerCase()) &&
        (rule.port ?? port) === port,
    );
  // A name may lead the proxy into its own network, where other ports have services without a login.
  const isUsual = mayBePublicName(name) && Object.values<number>(HTTP_PORTS).includes(port);
  if (isUsual || isListed || node.mode === "open") return undefined;
  return `${unknown}; its operator can add "${name}:${port}" to guest_network_allow`;
}

/** The loopback has the ports of other sandboxes, so only a port that the node lists is open. */
const listsLoopbackPort = ({ allow, subnet }: NodeNetwork, port: number): boolean =>
  allow
    .flatMap((text) => parseDestination(text) ?? [])
    .some(
      (rule) => rule.port === port && "network" in rule && isHostLoopback(rule.network, subnet),
    );

export function createAddressCheck(
  node: NodeNetwork,
  guest: GuestNetwork | undefined,
  subnet?: string,
): (target: Target) => boolean {
  const rules = formatNodeRules(node) + formatGuestRules(guest, [], subnet);
  return ({ address, port, name }) => {
    const parsed = parseNetwork(address);
    if (parsed === undefined) return false;
    const network = isWithinAny(parsed, NAT64) ? toV4Address(parsed.address.slice(12)) : parsed;
    if (isWithinAny(network, OWN))
      return listsLoopbackPort(node, port) && passes(rules, containing(LOOPBACK), port);
    const isLinkLocal = isWithinAny(network, LINK_LOCAL);
    return passes(rules, containing(network), port, isLinkLocal ? undefined : name);
  };
}
