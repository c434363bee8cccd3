/**
 * What a node lets all of its guests reach. The rules of templates and sandboxes only narrow it.
 */
import { parseNetwork, type Network } from "../../base/networks.ts";
import { isDomain } from "./host-pattern.ts";

export const GUEST_NETWORK_MODES = ["open", "isolated", "internet"] as const;
export type GuestNetworkMode = (typeof GUEST_NETWORK_MODES)[number];

export interface NodeNetwork {
  readonly mode: GuestNetworkMode;
  /** Destinations that `internet` would deny, as `parseDestination` reads them. */
  readonly allow: readonly string[];
  /** Destinations that no guest reaches. Never domains. */
  readonly deny: readonly string[];
  /** Addresses of this host and of the cluster's members. */
  readonly hosts: readonly string[];
  /** Networks with public addresses to which this host is attached. */
  readonly attached?: readonly string[];
  /** The range of guests that boot here, in which the rules name the host. Absent: the default. */
  readonly subnet?: string;
  /** URL of the upstream proxy for TCP connections to public addresses. */
  readonly proxy?: string;
  /** Hosts that are reached without that proxy, as `bypassesProxy` reads them. */
  readonly proxyExceptions?: readonly string[];
  /** All proxies of the node. A guest could pass its HTTP rules by using one itself. */
  readonly knownProxies?: readonly { readonly host: string; readonly port: number }[];
}

/** Gives the node's network, whose addresses change while the daemon runs. */
export interface NodeNetworkSource {
  current(): NodeNetwork;
  onChange(listener: () => void): void;
}

/** Without a port, all ports and protocols. */
export type Destination = ({ readonly network: Network } | { readonly domain: string }) & {
  readonly port?: number;
};

/**
 * Reads `10.1.0.0/16`, `10.1.2.3:3128`, `[fd00::1]:443`, `mirror.example.com:443`, `*.example.com`.
 */
export function parseDestination(text: string): Destination | undefined {
  const [, bracketed, plain, digits] = /^(?:\[(.+)\]|([^:]+)):(\d{1,5})$/.exec(text) ?? [];
  const target = bracketed ?? plain ?? text;
  const port = digits === undefined ? {} : { port: Number(digits) };
  if (port.port === 0 || Number(port.port) > 65_535) return undefined;
  const network = parseNetwork(target);
  if (network !== undefined) return { network, ...port };
  return bracketed === undefined && isDomain(target) ? { domain: target, ...port } : undefined;
}
