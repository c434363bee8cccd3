/** IP addresses and networks, as numbers. */
import { z } from "zod";

/** Addresses with equal first bits. IPv4 is written as `::ffff:a.b.c.d`, with 96 more bits. */
export interface Network {
  /** 16 bytes. */
  readonly address: readonly number[];
  readonly bits: number;
}

const MAPPED = [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff];
export const V4_BITS = 8 * MAPPED.length;
const isV4Text = (text: string): boolean => z.ipv4().safeParse(text).success;

function bytesOfV6(text: string): number[] {
  // The last two groups may be written as an IPv4 address.
  const plain = text.replace(/(\d+)\.(\d+)\.(\d+)\.(\d+)$/, (_, ...numbers) => {
    const [a, b, c, d] = numbers.slice(0, 4).map(Number) as [number, number, number, number];
    return `${(a * 256 + b).toString(16)}:${(c * 256 + d).toString(16)}`;
  });
  const [head = [], tail = []] = plain
    .split("::")
    .map((part) => part.split(":").filter((group) => group !== ""));
  const zeros = Array<string>(8 - head.length - tail.length).fill("0");
  return [...head, ...zeros, ...tail].flatMap((group) => {
    const number = Number.parseInt(group, 16);
    return [number >> 8, number & 0xff];
  });
}

/** Reads an address such as `203.0.113.7`, or a network such as `10.0.0.0/8`. */
export function parseNetwork(text: string): Network | undefined {
  const [address = "", length, more] = text.trim().split("/");
  const isV4 = isV4Text(address);
  if (more !== undefined || !(isV4 || z.ipv6().safeParse(address).success)) return undefined;
  const max = isV4 ? 32 : 128;
  if (length !== undefined && !(/^\d{1,3}$/.test(length) && Number(length) <= max)) {
    return undefined;
  }
  const bits = length === undefined ? max : Number(length);
  return isV4
    ? { address: [...MAPPED, ...address.split(".").map(Number)], bits: V4_BITS + bits }
    : { address: bytesOfV6(address), bits };
}

export const isV4Network = ({ address, bits }: Network): boolean =>
  bits >= V4_BITS && MAPPED.every((byte, at) => address[at] === byte);

/** Whether all addresses of one network are in the other. Nothing of IPv6 contains IPv4. */
export function isWithin(inner: Network, outer: Network): boolean {
  if (inner.bits < outer.bits || isV4Network(inner) !== isV4Network(outer)) return false;
  return outer.address.every((byte, at) => {
    const shared = Math.min(8, Math.max(0, outer.bits - 8 * at));
    return (byte ^ (inner.address[at] ?? 0)) >> (8 - shared) === 0;
  });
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
