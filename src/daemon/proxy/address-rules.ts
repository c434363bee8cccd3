/**
 * Applies the network rules to addresses that the proxy has resolved. It reads the text that the
 * filter gets, so that the order of the rules has one definition.
 */
import {
  type GuestNetwork,
  type Network,
  type NodeNetwork,
  isOfDomain,
  isV4Network,
  isWithin,
  isWithinAny,
  parseDestination,
  parseNetwork,
  parseNetworks,
  toV4Address,
} from "../../domain/index.ts";
import {
  LOOPBACK,
  NOT_PUBLIC,
  formatGuestRules,
  formatNodeRules,
  isHostLoopback,
} from "../runtime/network/filter-rules.ts";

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
  parseNetworks([address]).some((one) => !isWithinAny(one, NOT_PUBLIC));

function passes(rules: string, network: Network, port: number, name: string | undefined): boolean {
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
      if (isV4Network(outer) === isV4Network(network) && isWithin(network, outer))
        verdict = rest[2];
    }
  }
  return true;
}

/** The loopback has the ports of other sandboxes, so only a port that the node lists is open. */
const listsLoopbackPort = ({ allow, subnet }: NodeNetwork, port: number): boolean =>
  allow
    .flatMap((text) => parseDestination(text) ?? [])
    .some((one) => one.port === port && "network" in one && isHostLoopback(one.network, subnet));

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
      return listsLoopbackPort(node, port) && passes(rules, LOOPBACK, port, undefined);
    return passes(rules, network, port, isWithinAny(network, LINK_LOCAL) ? undefined : name);
  };
}
