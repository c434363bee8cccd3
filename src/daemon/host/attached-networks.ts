/** Finds the networks with public addresses to which this host is attached. */
import { networkInterfaces } from "node:os";
import {
  SPECIAL_NETWORKS,
  V4_BITS,
  isAddressIn,
  isV4Network,
  isWithinAny,
  parseNetwork,
  parseNetworks,
  type Network,
} from "../../domain/index.ts";
import { listV4Routes, listV6Routes, type Route } from "../../system/routes.ts";

/** Wider networks are parts of a default route, as VPNs install them. */
const MIN_BITS = { v4: V4_BITS + 8, v6: 16 };
/** The hardware address of tunnels and of the loopback. */
const NO_MAC = "00:00:00:00:00:00";
const SPECIAL = parseNetworks(Object.values(SPECIAL_NETWORKS).flat());

type Interfaces = NodeJS.Dict<readonly { address: string; cidr: string | null; mac: string }[]>;

/**
 * DHCPv6 and some clouds give an address no prefix, so only a route tells of its network. A
 * tunnel's routes never need a gateway, however far they lead, and therefore tell nothing.
 */
function isAttached({ device, range, hasGateway }: Route, interfaces: Interfaces): boolean {
  return (interfaces[device] ?? []).some(
    ({ address, mac }) => mac !== NO_MAC && (!hasGateway || isAddressIn(address, [range])),
  );
}

/** Leaves out what is special anyway, or lies within another result. */
export function selectAttachedNetworks(interfaces: Interfaces, routes: readonly Route[]): string[] {
  const addresses = Object.values(interfaces).flatMap((all) => all ?? []);
  const texts = new Set([
    ...routes.filter((route) => isAttached(route, interfaces)).map(({ range }) => range),
    ...addresses.flatMap(({ address, cidr }) => [cidr ?? address, address]),
  ]);
  const widestFirst = [...texts]
    .flatMap((text) => {
      const network = parseNetwork(text);
      return network === undefined ? [] : { text, network };
    })
    .filter(({ network }) => network.bits >= MIN_BITS[isV4Network(network) ? "v4" : "v6"])
    .sort((a, b) => a.network.bits - b.network.bits);
  const covered: Network[] = [...SPECIAL];
  const selected: string[] = [];
  for (const { text, network } of widestFirst) {
    if (isWithinAny(network, covered)) continue;
    covered.push(network);
    selected.push(text);
  }
  return selected;
}

let last: { readonly key: string; readonly networks: readonly string[] } | undefined;

/** @throws Error when no descriptor is free */
export function listAttachedNetworks(): readonly string[] {
  const [interfaces, routes] = [networkInterfaces(), [...listV4Routes(), ...listV6Routes()]];
  // With thousands of routes, the selection takes much longer than the reading.
  const key = JSON.stringify([interfaces, routes]);
  if (last?.key !== key) last = { key, networks: selectAttachedNetworks(interfaces, routes) };
  return last.networks;
}
