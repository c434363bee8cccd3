/** Explains a packet that the filter has refused, with the setting that would allow it. */
import { SocketAddress } from "node:net";
import { classifyAddress, isV4Network, toSubnetAddress } from "../../domain/index.ts";
import { isHostLoopback, VERDICTS } from "./filter-rules.ts";
import { QEMU_MAKES_OWN_SOCKETS } from "../old-guests/index.ts";

const PROTOCOLS: Readonly<Record<number, string>> = { 1: "ICMP", 6: "TCP", 17: "UDP", 58: "ICMP" };
const UDP = 17;
/** What the filter reports if it needed a name, and found none. */
const NO_NAME = ".";

/** Each is undefined for the default range. */
export interface Subnets {
  readonly guest: string | undefined;
  readonly node: string | undefined;
}

export interface Refusal {
  readonly verdict: number;
  readonly protocol: number;
  /** 16 bytes. */
  readonly address: readonly number[];
  /** 0 for a protocol without ports. */
  readonly port: number;
  /** The name of a query or site, if that is what was refused. */
  readonly name?: string | undefined;
}

function formatAddress(address: readonly number[]): string {
  if (isV4Network({ address, bits: 128 })) return address.slice(12).join(".");
  const groups = Buffer.from(address)
    .toString("hex")
    .replace(/.{4}(?!$)/g, "$&:");
  return new SocketAddress({ address: groups, family: "ipv6" }).address;
}

function explain(
  { verdict, address }: Refusal,
  host: string,
  target: string,
  subnets: Subnets,
): string {
  const isLoopback = isHostLoopback({ address, bits: 128 }, subnets.guest);
  // The node's rules do not know the range of a guest that has booted with another.
  const isUnknown = isLoopback && !isHostLoopback({ address, bits: 128 }, subnets.node);
  const entry = isUnknown ? target.replace(host, "127.0.0.1") : target;
  const allowIt = `the node's operator can add "${entry}" to guest_network_allow`;
  switch (verdict) {
    case VERDICTS.sandboxPort:
      return "guests never reach the host port of a sandbox, nor any listener with a backlog of 1";
    case VERDICTS.outdatedQemu:
      return QEMU_MAKES_OWN_SOCKETS;
    case VERDICTS.portUnknown:
      return "the host's kernel cannot tell whether a sandbox has this port; it needs the module tcp_diag";
    case VERDICTS.isolated:
      return `the node isolates its guests; its operator can set guest_network = "internet"`;
    case VERDICTS.deniedByNode:
      return "the node's operator has listed it in guest_network_deny";
    case VERDICTS.host:
      return isLoopback
        ? `this is the host's loopback; ${allowIt}`
        : `this is an address of the host or of a member of its cluster; ${allowIt}`;
    case VERDICTS.attached:
      return `this address is in a network to which the host is attached; ${allowIt}`;
    case VERDICTS.notPublic: {
      const found = classifyAddress(formatAddress(address));
      return `this is a ${found === "public" ? "6to4" : found} address; ${allowIt}`;
    }
    case VERDICTS.project:
      return `the project's rules deny it; an operator can add ${host} to the project's allow_out`;
    case VERDICTS.inherited:
      return `the template's rules deny it; the role write can add ${host} to allow_out`;
    default:
      return `the sandbox's rules deny it; add ${host} to allow_out`;
  }
}

function describeName(
  refusal: Refusal,
  name: string,
  host: string,
  target: string,
  subnets: Subnets,
): string {
  const isQuery = refusal.protocol === UDP;
  if (name === NO_NAME) {
    const what = isQuery
      ? "a DNS message that is no plain query"
      : `TCP to ${target} that names no single site`;
    return `${what}: ${explain(refusal, host, target, subnets)}`;
  }
  const why = explain(refusal, name, `${name}:${refusal.port}`, subnets);
  return isQuery ? `DNS for ${name}: ${why}` : `TCP to ${name} at ${target}: ${why}`;
}

export function describeRefusal(refusal: Refusal, subnets: Subnets): string {
  const { protocol, port, name } = refusal;
  const host = formatAddress(refusal.address);
  const target = port === 0 ? host : `${host.includes(":") ? `[${host}]` : host}:${port}`;
  if (name !== undefined)
    return `network: refused ${describeName(refusal, name, host, target, subnets)}`;
  const nameServers = [`${toSubnetAddress("nameServer", subnets.guest)}:53`, "[fec0::3]:53"];
  const what = nameServers.includes(target) ? "DNS" : (PROTOCOLS[protocol] ?? `IP ${protocol}`);
  return `network: refused ${what} to ${target}: ${explain(refusal, host, target, subnets)}`;
}
