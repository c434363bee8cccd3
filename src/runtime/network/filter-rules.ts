/**
 * Writes network rules for the filter (native/host/netfilter/rules.c). In QEMU's user-mode network
 * every address of the guest's range but the name server's leads to the host's own loopback. The
 * filter looks all of them up as 127.0.0.1. The node's rules name them in the node's range, so that
 * they mean the same for all its guests, and a guest's rules in that guest's range.
 */
import {
  ALL_TRAFFIC,
  SPECIAL_NETWORKS,
  isWithin,
  isWithinAny,
  parseDestination,
  parseNetwork,
  parseNetworks,
  toV4Address,
  type Destination,
  type GuestNetwork,
  type Network,
  type NodeNetwork,
  DEFAULT_GUEST_SUBNET,
  toSubnetAddress,
  isV4Network,
} from "../../domain/index.ts";

/** Why a packet is refused. Running filters hold these numbers, so they never change. */
export const VERDICTS = {
  outdatedQemu: -5,
  portUnknown: -3,
  sandboxPort: -2,
  pass: 0,
  isolated: 1,
  deniedByNode: 2,
  host: 3,
  notPublic: 4,
  inherited: 5,
  own: 6,
  project: 7,
  attached: 8,
} as const;

export const LOOPBACK = toV4Address([127, 0, 0, 1]);
/** With 6to4, whose addresses contain IPv4 addresses that the filter does not read. */
export const NOT_PUBLIC = parseNetworks([...Object.values(SPECIAL_NETWORKS).flat(), "2002::/16"]);

/** The addresses that mean the host in one range. */
class HostAddresses {
  readonly #loopback: readonly Network[];
  readonly #nameServers: readonly Network[];

  constructor(subnet: string) {
    this.#loopback = parseNetworks([subnet, "127.0.0.0/8", "fec0::/64", "::1"]);
    this.#nameServers = parseNetworks([toSubnetAddress("nameServer", subnet), "fec0::3"]);
  }

  isNameServer = (network: Network): boolean => isWithinAny(network, this.#nameServers);
  isLoopback = (network: Network): boolean =>
    isWithinAny(network, this.#loopback) && !this.isNameServer(network);
  /** Whether the network contains all IPv4 addresses of one kind. */
  containsLoopback = (network: Network): boolean =>
    this.#loopback.some((host) => isV4Network(host) && isWithin(host, network));
}

const DEFAULT_HOST = new HostAddresses(DEFAULT_GUEST_SUBNET);
const DEFAULT_GATEWAY = parseNetworks([toSubnetAddress("host")]);

const findHost = (subnet: string | undefined): HostAddresses =>
  subnet === undefined ? DEFAULT_HOST : new HostAddresses(subnet);

export const isHostLoopback = (network: Network, subnet: string | undefined): boolean =>
  findHost(subnet).isLoopback(network);

/** A denial that was written for the default range keeps its meaning in every range. */
const deniesLoopback = (network: Network, host: HostAddresses): boolean =>
  host.isLoopback(network) ||
  (DEFAULT_HOST.isLoopback(network) &&
    DEFAULT_GATEWAY.some((gateway) => isWithin(gateway, network)));
const deniesNameServer = (network: Network, host: HostAddresses): boolean =>
  host.isNameServer(network) || DEFAULT_HOST.isNameServer(network);

/** Writes the command that tells a new filter its guest's range. */
export const formatSubnet = (subnet: string | undefined): string =>
  parseNetworks(subnet === undefined ? [] : [subnet])
    .map(({ address }) => `subnet ${Buffer.from(address).toString("hex")}\n`)
    .join("");

/** Writes the commands that let QEMU have one listener on each host port. 0 is any free port. */
export const formatListeners = (hostPorts: readonly number[]): string =>
  hostPorts.map((port) => `listen ${port}\n`).join("");

const netLine = ({ address, bits }: Network, verdict: number, port = 0): string =>
  `net ${Buffer.from(address).toString("hex")} ${bits} ${port} ${verdict}`;

function destinationLine(destination: Destination, verdict: number, host: HostAddresses): string {
  if ("domain" in destination) return `domain ${destination.domain} ${destination.port ?? 0}`;
  return netLine(
    host.isLoopback(destination.network) ? LOOPBACK : destination.network,
    verdict,
    destination.port,
  );
}

const toSet = (name: string, lines: readonly string[]): string =>
  [`rules ${name}`, ...lines, "end\n"].join("\n");

/** Whether an entry names machines, and not a range that merely contains them. */
const isExact = (destination: Destination, host: HostAddresses): boolean =>
  "domain" in destination ||
  destination.network.bits === 128 ||
  host.isLoopback(destination.network);

export function formatNodeRules(node: NodeNetwork): string {
  const { mode, allow, deny, hosts, proxy, subnet, knownProxies = [] } = node;
  const { pass, isolated, deniedByNode, host, notPublic } = VERDICTS;
  if (mode === "isolated") return toSet("node", [`otherwise ${isolated} ${isolated}`]);
  const parse = (texts: readonly string[]) => texts.flatMap((text) => parseDestination(text) ?? []);
  const own = findHost(subnet);
  const allowed = parse(allow);
  const internet = [
    ...allowed
      .filter((destination) => isExact(destination, own))
      .map((destination) => destinationLine(destination, pass, own)),
    ...[LOOPBACK, ...parseNetworks(hosts)].map((network) => netLine(network, host)),
    ...allowed
      .filter((destination) => !isExact(destination, own))
      .map((destination) => destinationLine(destination, pass, own)),
    ...NOT_PUBLIC.map((network) => netLine(network, notPublic)),
    ...parseNetworks(node.attached ?? []).map((network) => netLine(network, VERDICTS.attached)),
  ];
  const denied = parse(deny);
  const deniesNames = denied.some(
    (destination) => "network" in destination && deniesNameServer(destination.network, own),
  );
  return toSet("node", [
    ...(proxy === undefined ? [] : ["redirect 0"]),
    ...new Set(knownProxies.map(({ port }) => `redirect ${port} guarded`)),
    ...denied.map((destination) => destinationLine(destination, deniedByNode, own)),
    ...denied
      .filter(
        (destination) =>
          "network" in destination &&
          !own.isLoopback(destination.network) &&
          deniesLoopback(destination.network, own),
      )
      .map(({ port }) => netLine(LOOPBACK, deniedByNode, port)),
    ...(mode === "internet" ? internet : []),
    `otherwise ${pass} ${deniesNames ? deniedByNode : pass}`,
  ]);
}

function groupLines(
  { allowOut, denyOut }: GuestNetwork,
  denied: number,
  host: HostAddresses,
): string[] {
  const verdict = (isAllowed: boolean) => (isAllowed ? VERDICTS.pass : denied);
  const isOpen = !denyOut.includes(ALL_TRAFFIC);
  const allow = parseNetworks(allowOut);
  const deny = parseNetworks(denyOut.filter((rule) => rule !== ALL_TRAFFIC));
  const domains = allowOut.filter((rule) => parseNetwork(rule) === undefined);
  const deniesHost = (network: Network) =>
    deniesLoopback(network, host) ||
    host.containsLoopback(network) ||
    DEFAULT_HOST.containsLoopback(network);
  // A wider network such as 10.0.0.0/8 means the real one, so it does not open the loopback.
  const isHostOpen = allow.some(host.isLoopback) || (isOpen && !deny.some(deniesHost));
  const canResolveNames =
    allow.some(host.isNameServer) ||
    (!deny.some((network) => deniesNameServer(network, host)) && (isOpen || allowOut.length > 0));
  const canResolveAll = isOpen || allow.some(host.isNameServer) || allowOut.includes(ALL_TRAFFIC);
  return [
    netLine(LOOPBACK, verdict(isHostOpen)),
    ...allow.map((network) => netLine(network, VERDICTS.pass)),
    ...domains.map((name) => `domain ${name} 0`),
    ...deny.map((network) => netLine(network, denied)),
    `otherwise ${verdict(isOpen)} ${verdict(canResolveNames)} ${verdict(canResolveAll)}`,
  ];
}

export function formatGuestRules(
  network: GuestNetwork | undefined,
  redirectedPorts: readonly number[] = [],
  subnet?: string,
): string {
  const redirects = redirectedPorts.map((port) => `redirect ${port}`);
  if (network === undefined) return toSet("guest", redirects);
  const host = findHost(subnet);
  return toSet("guest", [
    ...redirects,
    ...(network.project ? groupLines(network.project, VERDICTS.project, host) : []),
    ...(network.inherited ?? []).flatMap((network) =>
      groupLines(network, VERDICTS.inherited, host),
    ),
    ...groupLines(network, VERDICTS.own, host),
  ]);
}
