/**
 * The IPv4 range between a guest and its host. A guest gets its node's range when it boots, and
 * keeps it for as long as its memory lives. Records leave the default range out.
 */
import { z } from "zod";
import { NETWORK_POOL, OUTGOING_SUBNET, subnetsOverlap } from "./private-network.ts";
import { FALLBACK_ADDRESS } from "./proxied-names.ts";

export const DEFAULT_GUEST_SUBNET = OUTGOING_SUBNET;
/** The name of a node's range among its versions, and of the range that a replica demands. */
export const SUBNET_VERSION = "guest_subnet";

/** Private and shared addresses, and those for benchmarks: no public server has one. */
const USABLE = ["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "198.18.0.0/15"];
const HOST_PARTS = { host: 2, nameServer: 3, guest: 15 } as const;

const isSubnet = (text: string): boolean =>
  text.endsWith(".0/24") && z.cidrv4().safeParse(text).success;

export const guestSubnetSchema = z
  .string()
  .refine((text) => isSubnet(text) && USABLE.some((range) => subnetsOverlap(range, text)), {
    error: `must be a /24 such as 172.31.254.0/24, within one of ${USABLE.join(", ")}`,
    abort: true,
  })
  .refine(
    (text) => !subnetsOverlap(NETWORK_POOL, text),
    `must not lie in ${NETWORK_POOL}, from which private networks get their subnets`,
  )
  .refine(
    (text) => !subnetsOverlap(`${FALLBACK_ADDRESS}/32`, text),
    `must not contain ${FALLBACK_ADDRESS}, which stands for the names that a proxy resolves`,
  );

export const toSubnetAddress = (
  role: keyof typeof HOST_PARTS,
  subnet = DEFAULT_GUEST_SUBNET,
): string => subnet.replace(/0\/24$/, String(HOST_PARTS[role]));

type Extra = Readonly<Record<string, string>>;

/** Replaces the range among the versions, or removes it. */
export function withSubnetVersion(extra: Extra, subnet: string | undefined): Extra {
  const { [SUBNET_VERSION]: _before, ...rest } = extra;
  return subnet === undefined ? rest : { ...rest, [SUBNET_VERSION]: subnet };
}

/**
 * Returns the range that a replica demands of its node, without which it is stale. Only templates
 * of images demand one, because they can be booted again. Other saved guests keep their own.
 */
export function findSubnetDemand(saved: Extra = {}, node: Extra = {}): string | undefined {
  return saved[SUBNET_VERSION] ?? (SUBNET_VERSION in node ? DEFAULT_GUEST_SUBNET : undefined);
}
