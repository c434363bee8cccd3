/**
 * The host's name servers as a guest reaches them. QEMU forwards one address of each IP version to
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
} from "../../../domain/index.ts";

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

/** Lists the addresses for a guest's resolv.conf, in the host's order. */
export function listNameServers(
  subnet = DEFAULT_GUEST_SUBNET,
  resolverFile = readResolverFile(),
): string[] {
  const forwardedV4 = toSubnetAddress("nameServer", subnet);
  const unreachable = [...UNREACHABLE, ...parseNetworks([subnet])];
  const servers = new Set<string>();
  for (const [, address = ""] of resolverFile.matchAll(/^nameserver[ \t]+([^\s#;%]+)/gm)) {
    const network = isIP(address) === 0 ? undefined : parseNetwork(address);
    if (network === undefined) continue;
    const forwarded = isIP(address) === 4 ? forwardedV4 : FORWARDED_V6;
    if (!servers.has(forwarded)) servers.add(forwarded);
    else if (!isWithinAny(network, unreachable)) servers.add(address);
  }
  // A sleeping sandbox keeps its file when it moves to a host with other servers.
  return [...servers.add(forwardedV4)].slice(0, MAX_SERVERS);
}

/** Writes the commands that tell a new filter to take packets to these servers for questions. */
export const formatNameServers = (subnet: string | undefined): string =>
  parseNetworks(listNameServers(subnet))
    .map(({ address }) => `server ${Buffer.from(address).toString("hex")}\n`)
    .join("");
