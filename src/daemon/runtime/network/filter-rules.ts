/**
 * Writes a guest's network rules for the filter (../netfilter). In QEMU's user-mode network every
 * address of 10.0.2.0/24 but the name server's leads to the host's own loopback.
 */
import {
  ALL_TRAFFIC,
  isWithin,
  parseNetwork,
  type GuestNetwork,
  type Network,
} from "../../../domain/index.ts";

const networks = (rules: readonly string[]): Network[] =>
  rules.flatMap((rule) => parseNetwork(rule) ?? []);
const HOST_V4 = networks(["10.0.2.0/24", "127.0.0.0/8"]);
const HOST = [...HOST_V4, ...networks(["fec0::/64", "::1"])];
const NAME_SERVERS = networks(["10.0.2.3", "fec0::3"]);

const isAmong = (one: Network, others: readonly Network[]): boolean =>
  others.some((other) => isWithin(one, other));
const isNameServer = (one: Network): boolean => isAmong(one, NAME_SERVERS);
const isHost = (one: Network): boolean => isAmong(one, HOST) && !isNameServer(one);

/**
 * @param ports forwarded ports of a guest that is running already, whose connections go on
 */
export function filterText(
  { allowOut, denyOut }: GuestNetwork = { allowOut: [], denyOut: [] },
  ports: readonly string[] = [],
): string {
  const isOpen = !denyOut.includes(ALL_TRAFFIC);
  const allow = networks(allowOut);
  const deny = networks(denyOut.filter((rule) => rule !== ALL_TRAFFIC));
  const domains = allowOut.filter((rule) => parseNetwork(rule) === undefined);
  // A wider network such as 10.0.0.0/8 means the real one, so it does not open the loopback.
  const isHostOpen =
    allow.some(isHost) ||
    (isOpen && !deny.some((one) => isHost(one) || HOST_V4.some((host) => isWithin(host, one))));
  const canResolveNames =
    allow.some(isNameServer) || (!deny.some(isNameServer) && (isOpen || allowOut.length > 0));
  const netLine = (verb: string) => (one: Network) =>
    `${verb} ${Buffer.from(one.address).toString("hex")}${one.bits}`;
  return [
    `open ${Number(isOpen)}`,
    `host ${Number(isHostOpen)}`,
    `names ${Number(canResolveNames)}`,
    ...allow.map(netLine("allow")),
    ...deny.map(netLine("deny")),
    ...domains.map((name) => `domain ${name.toLowerCase()}`),
    ...ports.map((port) => `port ${port}`),
    "end\n",
  ].join("\n");
}
