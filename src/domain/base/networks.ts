/** IP addresses and networks, as numbers. */
import ipaddr from "ipaddr.js";
import { z } from "zod";

/** Addresses with equal first bits. IPv4 is written as `::ffff:a.b.c.d`, with 96 more bits. */
export interface Network {
  /** 16 bytes. */
  readonly address: readonly number[];
  readonly bits: number;
}

const MAPPED = [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff];
export const V4_BITS = 8 * MAPPED.length;

/** ipaddr.js would also accept zones, and octal, hexadecimal and short forms of IPv4. */
const V4_TEXT = z.ipv4();
const V6_TEXT = z.ipv6();

/** Reads an address such as `203.0.113.7`, or a network such as `10.0.0.0/8`. */
export function parseNetwork(text: string): Network | undefined {
  const [address = "", length, more] = text.trim().split("/");
  const isV4 = V4_TEXT.safeParse(address).success;
  if (more !== undefined || !(isV4 || V6_TEXT.safeParse(address).success)) return undefined;
  const max = isV4 ? 32 : 128;
  if (length !== undefined && !(/^\d{1,3}$/.test(length) && Number(length) <= max)) {
    return undefined;
  }
  const bits = length === undefined ? max : Number(length);
  // ipaddr.js would take `::1.2.3.4` for the IPv4 address, which Linux does not.
  const bytes = ipaddr.parse(address.replace(/^::(?=\d+\.)/, "0::")).toByteArray();
  return isV4 ? { address: [...MAPPED, ...bytes], bits: V4_BITS + bits } : { address: bytes, bits };
}

export const isV4Network = ({ address, bits }: Network): boolean =>
  bits >= V4_BITS && MAPPED.every((byte, at) => address[at] === byte);

const toIPv6 = ({ address }: Network) => new ipaddr.IPv6(address as number[]);

/** Whether all addresses of one network are in the other. Nothing of IPv6 contains IPv4. */
export function isWithin(inner: Network, outer: Network): boolean {
  if (inner.bits < outer.bits || isV4Network(inner) !== isV4Network(outer)) return false;
  return toIPv6(inner).match(toIPv6(outer), outer.bits);
}

/** Leaves out what is no address or network. */
export const parseNetworks = (texts: readonly string[]): Network[] =>
  texts.flatMap((text) => parseNetwork(text) ?? []);

export const isWithinAny = (inner: Network, outers: readonly Network[]): boolean =>
  outers.some((outer) => isWithin(inner, outer));

/** The IPv4 address with these four bytes. */
export const toV4Address = (bytes: readonly number[]): Network => ({
  address: [...MAPPED, ...bytes],
  bits: 128,
});
