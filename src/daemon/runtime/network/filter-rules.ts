/**
 * Writes network rules for the filter (native/host/netfilter/rules.c). In QEMU's user-mode network
 * every address of 10.0.2.0/24 but the name server's leads to the host's own loopback. The filter
 * looks all of them up as 127.0.0.1.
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
} from "../../../domain/index.ts";

/** Why a packet is refused. Running filters hold these numbers, so they never change. */
export const VERDICTS = {
  portUnknown: -3,
  sandboxPort: -2,
  pass: 0,
  isolated: 1,
  deniedByNode: 2,
  host: 3,
  notPublic: 4,
  inherited: 5,
  own: 6,
} as const;

export const LOOPBACK = toV4Address([127, 0, 0, 1]);
const HOST_V4 = parseNetworks(["10.0.2.0/24", "127.0.0.0/8"]);
const HOST = [...HOST_V4, ...parseNetworks(["fec0::/64", "::1"])];
const NAME_SERVERS = parseNetworks(["10.0.2.3", "fec0::3"]);
/** With 6to4, whose addresses contain IPv4 addresses that the filter does not read. */
export const NOT_PUBLIC = parseNetworks([...Object.values(SPECIAL_NETWORKS).flat(), "2002::/16"]);

const isNameServer = (one: Network): boolean => isWithinAny(one, NAME_SERVERS);
export const isHostLoopback = (one: Network): boolean =>
  isWithinAny(one, HOST) && !isNameServer(one);

const netLine = ({ address, bits }: Network, verdict: number, port = 0): string =>
  `net ${Buffer.from(address).toString("hex")} ${bits} ${port} ${verdict}`;

function destinationLine(one: Destination, verdict: number): string {
  if ("domain" in one) return `domain ${one.domain} ${one.port ?? 0}`;
  return netLine(isHostLoopback(one.network) ? LOOPBACK : one.network, verdict, one.port);
}

const toSet = (name: string, lines: readonly string[]): string =>
  [`rules ${name}`, ...lines, "end\n"].join("\n");

/** Whether an entry names machines, and not a range that merely contains them. */
const isExact = (one: Destination): boolean =>
  "domain" in one || one.network.bits === 128 || isHostLoopback(one.network);

export function formatNodeRules({ mode, allow, deny, hosts, proxy }: NodeNetwork): string {
  const { pass, isolated, deniedByNode, host, notPublic } = VERDICTS;
  if (mode === "isolated") return toSet("node", [`otherwise ${isolated} ${isolated}`]);
  const parse = (texts: readonly string[]) => texts.flatMap((one) => parseDestination(one) ?? []);
  const allowed = parse(allow);
  const internet = [
    ...allowed.filter(isExact).map((one) => destinationLine(one, pass)),
    ...[LOOPBACK, ...parseNetworks(hosts)].map((one) => netLine(one, host)),
    ...allowed.filter((one) => !isExact(one)).map((one) => destinationLine(one, pass)),
    ...NOT_PUBLIC.map((one) => netLine(one, notPublic)),
  ];
  const denied = parse(deny);
  const deniesNames = denied.some((one) => "network" in one && isNameServer(one.network));
  return toSet("node", [
    ...(proxy === undefined ? [] : ["redirect 0"]),
    ...denied.map((one) => destinationLine(one, deniedByNode)),
    ...(mode === "internet" ? internet : []),
    `otherwise ${pass} ${deniesNames ? deniedByNode : pass}`,
  ]);
}

function groupLines({ allowOut, denyOut }: GuestNetwork, denied: number): string[] {
  const verdict = (isAllowed: boolean) => (isAllowed ? VERDICTS.pass : denied);
  const isOpen = !denyOut.includes(ALL_TRAFFIC);
  const allow = parseNetworks(allowOut);
  const deny = parseNetworks(denyOut.filter((rule) => rule !== ALL_TRAFFIC));
  const domains = allowOut.filter((rule) => parseNetwork(rule) === undefined);
  const deniesHost = (one: Network) =>
    isHostLoopback(one) || HOST_V4.some((host) => isWithin(host, one));
  // A wider network such as 10.0.0.0/8 means the real one, so it does not open the loopback.
  const isHostOpen = allow.some(isHostLoopback) || (isOpen && !deny.some(deniesHost));
  const canResolveNames =
    allow.some(isNameServer) || (!deny.some(isNameServer) && (isOpen || allowOut.length > 0));
  return [
    netLine(LOOPBACK, verdict(isHostOpen)),
    ...allow.map((one) => netLine(one, VERDICTS.pass)),
    ...domains.map((name) => `domain ${name} 0`),
    ...deny.map((one) => netLine(one, denied)),
    `otherwise ${verdict(isOpen)} ${verdict(canResolveNames)}`,
  ];
}

export function formatGuestRules(
  network: GuestNetwork | undefined,
  redirectedPorts: readonly number[] = [],
): string {
  const redirects = redirectedPorts.map((port) => `redirect ${port}`);
  if (network === undefined) return toSet("guest", redirects);
  return toSet("guest", [
    ...redirects,
    ...(network.inherited ?? []).flatMap((one) => groupLines(one, VERDICTS.inherited)),
    ...groupLines(network, VERDICTS.own),
  ]);
}
