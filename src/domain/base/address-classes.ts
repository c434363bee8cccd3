/**
 * Tells the addresses of the internet from those of a host and its local networks, by IANA's
 * registries of special-purpose addresses. Guests and the daemon's own requests share these
 * classes.
 */
import {
  isV4Network,
  isWithin,
  isWithinAny,
  parseNetwork,
  parseNetworks,
  toV4Address,
  type Network,
} from "./networks.ts";

/** The first class that contains an address is its class. */
export const SPECIAL_NETWORKS = {
  // Linux connects the unspecified address to the host itself.
  loopback: ["127.0.0.0/8", "0.0.0.0/8", "::1", "::"],
  // The metadata services of most clouds are here.
  "link-local": ["169.254.0.0/16", "fe80::/10"],
  private: [
    ...["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "fc00::/7", "fec0::/10"],
    // Carrier-grade NAT, which overlay networks use as well.
    "100.64.0.0/10",
    // Azure's platform address, which only reaches the VM's own host.
    "168.63.129.16",
    // The Services of every GKE cluster. Google does not announce this range to the internet.
    "34.118.224.0/20",
  ],
  multicast: ["224.0.0.0/4", "255.255.255.255", "ff00::/8"],
  reserved: [
    // Protocol assignments (with Teredo), benchmarks, and future use.
    ...["192.0.0.0/24", "192.88.99.0/24", "2001::/23", "198.18.0.0/15", "240.0.0.0/4"],
    // Documentation.
    ...["192.0.2.0/24", "198.51.100.0/24", "203.0.113.0/24", "2001:db8::/32", "3fff::/20"],
    // All of IPv6 but global unicast, which is 2000::/3.
    ...["::/3", "4000::/2", "8000::/1"],
  ],
} as const;

export type AddressClass = keyof typeof SPECIAL_NETWORKS | "public";

const CLASSES = Object.entries(SPECIAL_NETWORKS).map(
  ([name, texts]) => [name as AddressClass, parseNetworks(texts)] as const,
);

/** IPv6 networks whose gateways pass packets on to the IPv4 address at `offset`: NAT64 and 6to4. */
const TRANSLATED = [
  { networks: parseNetworks(["64:ff9b::/96"]), offset: 12 },
  { networks: parseNetworks(["2002::/16"]), offset: 2 },
];

/** Reads a single address, also as URLs and sockets write it: `[::1]`, `fe80::1%eth0`. */
function parseAddress(text: string): Network | undefined {
  if (text.includes("/")) return undefined;
  const address = parseNetwork(text.replace(/^\[(.*)\]$/, "$1").replace(/%.*/s, ""));
  if (address === undefined || isV4Network(address)) return address;
  const offset = TRANSLATED.find(({ networks }) => isWithinAny(address, networks))?.offset;
  return offset === undefined ? address : toV4Address(address.address.slice(offset, offset + 4));
}

/** Writes the IPv4 address that an IPv6 address stands for, and drops brackets and zones. */
export function normalizeAddress(text: string): string {
  const found = parseAddress(text);
  return found !== undefined && isV4Network(found)
    ? found.address.slice(12).join(".")
    : text.replace(/^\[|\]$|%.*/gs, "");
}

/**
 * An IPv6 address that stands for an IPv4 address has the class of that address.
 * @returns undefined when the text is no IP address, such as a host name
 */
export function classifyAddress(text: string): AddressClass | undefined {
  const address = parseAddress(text);
  if (address === undefined) return undefined;
  return CLASSES.find(([, networks]) => isWithinAny(address, networks))?.[0] ?? "public";
}

/** Whether the address is in one of the networks, such as those that an operator has allowed. */
export function isAddressIn(text: string, networks: readonly string[]): boolean {
  const address = parseAddress(text);
  return (
    address !== undefined && parseNetworks(networks).some((network) => isWithin(address, network))
  );
}
