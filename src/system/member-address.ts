/** Parses the address of a cluster's member as people write it. */
import { isIPv4, isIPv6 } from "node:net";
import { AppError } from "../domain/core.ts";

/** Default port of members. */
const PORT = "7331";
const NAME = /^[a-z0-9_]([a-z0-9_.-]{0,251}[a-z0-9_.])?$/i;

export interface MemberAddress {
  readonly kind: "ip4" | "ip6" | "dns";
  readonly host: string;
  readonly port: number;
}

function split(address: string): { host: string; port: string } {
  const multiaddr = /^\/(?:ip4|ip6|dns|dns4|dns6)\/([^/]+)\/tcp\/([^/]+)(?:\/p2p\/[^/]+)?$/;
  const [, multiaddrHost, port = ""] = multiaddr.exec(address) ?? [];
  if (multiaddrHost !== undefined) return { host: multiaddrHost, port };
  if (isIPv6(address)) return { host: address, port: PORT };
  const [, inner, name = "", given = PORT] = /^(?:\[(.*)\]|([^:]*))(?::(.*))?$/.exec(address) ?? [];
  return { host: inner ?? name, port: given };
}

/**
 * Accepts a host or IP address, with or without a port, or a multiaddr.
 * @throws AppError invalid_request
 */
export function parseMemberAddress(address: string): MemberAddress {
  const { host, port } = split(address.trim());
  const kind = isIPv4(host) ? "ip4" : isIPv6(host) ? "ip6" : NAME.test(host) ? "dns" : undefined;
  const isPort = /^\d{1,5}$/.test(port) && Number(port) > 0 && Number(port) < 65_536;
  if (kind !== undefined && isPort && !host.includes("%"))
    return { kind, host, port: Number(port) };
  throw new AppError(
    "invalid_request",
    `"${address}" is not an address: use HOST, HOST:PORT, [IPV6]:PORT or a multiaddr`,
  );
}
