/**
 * The host's name servers as a guest reaches them. The filter forwards one address of each IP version to
 * the host's first server of that version. A guest asks the other servers at their own addresses.
 */
import { readFileSync } from "node:fs";
import { isIP } from "node:net";
import {
  isWithinAny,
  parseNetwork,
  parseNetworks,
  DEFAULT_GUEST_SUBNET,
  toSubnetAddress,
} from "../../domain/index.ts";

const FORWARDED_V6 = "fec0::3";
/** Resolvers use no more. */
const MAX_SERVERS = 3;
/** In a guest, these addresses and its own range mean something else than on the host. */
const UNREACHABLE = parseNetworks(["0.0.0.0/8", "127.0.0.0/8", "::/127", "fe80::/10", "fec0::/64"]);

/** Synchronous, because each start waits for this small file. */
function readResolverFile(): string {
  try {
    return readFileSync("/etc/resolv.conf", "utf8");
  } catch {
    return "";
  }
}

const parseServers = (resolverFile: string) =>
  [...resolverFile.matchAll(/^nameserver[ \t]+([^\s#;%]+)(?:%([^\s#;]+))?/gm)].flatMap(
    ([, address = "", zone]) => {
      const network = isIP(address) === 0 ? undefined : parseNetwork(address);
      return network === undefined ? [] : [{ address, network, zone }];
    },
  );

/** Finds the number of the interface that a link-local address names after its `%`. */
function findScope(zone: string | undefined): number {
  if (zone === undefined || /^\d{1,9}$/.test(zone)) return Number(zone ?? 0);
  try {
    return Number(readFileSync(`/sys/class/net/${zone}/ifindex`, "utf8"));
  } catch {
    return 0;
  }
}

/** Writes the commands that tell a filter to which servers it forwards. */
export function formatResolvers(resolverFile = readResolverFile()): string {
  const servers = parseServers(resolverFile);
  const lines = [4, 6].map((version) => {
    const server = servers.find(({ address }) => isIP(address) === version);
    if (server === undefined) return "";
    const hex = Buffer.from(server.network.address).toString("hex");
    return `resolver ${version} ${hex} 53 ${findScope(server.zone)}\n`;
  });
  return lines.join("");
}

/** Lists the addresses for a guest's resolv.conf, in the host's order. */
export function listNameServers(
  subnet = DEFAULT_GUEST_SUBNET,
  resolverFile = readResolverFile(),
): string[] {
  const forwardedV4 = toSubnetAddress("nameServer", subnet);
  const unreachable = [...UNREACHABLE, ...parseNetworks([subnet])];
  const servers = new Set<string>();
  for (const { address, network } of parseServers(resolverFile)) {
    const forwarded = isIP(address) === 4 ? forwardedV4 : FORWARDED_V6;
    if (!servers.has(forwarded)) servers.add(forwarded);
    else if (!isWithinAny(network, unreachable)) servers.add(address);
  }
  // A paused sandbox keeps its file when it moves to a host with other servers.
  return [...servers.add(forwardedV4)].slice(0, MAX_SERVERS);
}

/** Writes the commands that tell a new filter to take packets to these servers for questions. */
export const formatNameServers = (subnet: string | undefined): string =>
  parseNetworks(listNameServers(subnet))
    .map(({ address }) => `server ${Buffer.from(address).toString("hex")}\n`)
    .join("");
