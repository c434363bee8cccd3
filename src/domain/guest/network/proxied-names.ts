/** Which hosts the node's proxy is for, and which names are left to it. */
import { isAddressIn } from "../../base/address-classes.ts";
import { parseNetwork } from "../../base/networks.ts";
import { isDomain } from "./host-pattern.ts";

/**
 * What a guest's filter gives for a name that only the node's proxy may resolve. This and the
 * domains below are also in native/host/netfilter/name-fallback.c.
 */
export const FALLBACK_ADDRESS = "198.19.255.254";

export const LOCAL_DOMAINS = [
  ...["arpa", "corp", "home", "internal", "intranet", "invalid", "lan", "local", "localdomain"],
  ...["localhost", "private"],
];

/** A proxy would look the other names up in its own network. */
export const mayBePublicName = (name: string): boolean =>
  isDomain(name) && name.includes(".") && !LOCAL_DOMAINS.includes(name.replace(/^.*\./, ""));

function parseException(entry: string): { host: string; port?: number } {
  const [, bracketed, plain, port] = /^(?:\[(.+)\]|([^:]+))(?::(\d+))?$/.exec(entry) ?? [];
  const host = (bracketed ?? plain ?? entry).replace(/^\*?\./, "").toLowerCase();
  return { host, ...(port !== undefined && { port: Number(port) }) };
}

export function isProxyException(entry: string): boolean {
  const { host, port = 1 } = parseException(entry);
  const isHost = host === "*" || isDomain(host) || parseNetwork(host) !== undefined;
  return isHost && port >= 1 && port <= 65_535;
}

/** As other programs read `NO_PROXY`: a domain includes its subdomains. */
const covers = (pattern: string, host: string): boolean =>
  pattern.includes("/")
    ? isAddressIn(host, [pattern])
    : pattern === "*" || `.${host}`.endsWith(`.${pattern}`);

/** @param host a name in lower case, or an address */
export const bypassesProxy = (exceptions: readonly string[], host: string, port: number): boolean =>
  exceptions
    .map(parseException)
    .some((proxied) => (proxied.port ?? port) === port && covers(proxied.host, host));
