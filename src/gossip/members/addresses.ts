/**
 * Chooses the addresses that a node publishes. A host also has one for each bridge and each
 * sandbox's interface, and every published address is sent to all members.
 */

import { isIPv4, isIPv6 } from "node:net";
import { AppError } from "../../domain/index.ts";

/** Other nodes try the addresses one after the other. A record can have 32. */
const MAX_PUBLISHED = 8;

/**
 * The system lists interfaces in the order of their creation: the host's own first, those of its
 * sandboxes last. Loopback addresses are only published if there are no others.
 */
export function addressesToPublish(own: readonly string[]): string[] {
  const outside = own.filter((address) => !/^\/(ip4\/127\.|ip6\/::1\/)/.test(address));
  return (outside.length > 0 ? outside : own).slice(0, MAX_PUBLISHED);
}

/** Default port of members. */
const PORT = "7331";
const NAME = /^[a-z0-9_]([a-z0-9_.-]{0,251}[a-z0-9_.])?$/i;

/**
 * Parses an address as people write it: a host or IP address, with or without a port, or a
 * multiaddr.
 */
function parseAddress(address: string): { host: string; port: string } {
  const multiaddr = /^\/(?:ip4|ip6|dns|dns4|dns6)\/([^/]+)\/tcp\/([^/]+)(?:\/p2p\/[^/]+)?$/;
  const [, multiaddrHost, port = ""] = multiaddr.exec(address) ?? [];
  if (multiaddrHost !== undefined) return { host: multiaddrHost, port };
  if (isIPv6(address)) return { host: address, port: PORT };
  const [, inner, name = "", given = PORT] = /^(?:\[(.*)\]|([^:]*))(?::(.*))?$/.exec(address) ?? [];
  return { host: inner ?? name, port: given };
}

/**
 * Converts the address to a multiaddr. A peer id at its end is removed, because the node at that
 * address authenticates with its own peer id.
 * @throws AppError invalid_request
 */
export function addressToDial(address: string): string {
  const { host, port } = parseAddress(address.trim());
  const kind = isIPv4(host) ? "ip4" : isIPv6(host) ? "ip6" : NAME.test(host) ? "dns" : undefined;
  const isPort = /^\d{1,5}$/.test(port) && Number(port) > 0 && Number(port) < 65_536;
  if (kind !== undefined && isPort && !host.includes("%")) return `/${kind}/${host}/tcp/${port}`;
  throw new AppError(
    "invalid_request",
    `"${address}" is not an address: use HOST, HOST:PORT, [IPV6]:PORT or a multiaddr`,
  );
}
