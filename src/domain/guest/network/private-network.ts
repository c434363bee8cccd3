/** Private networks between the sandboxes of a project: their records, addresses and names. */
import { z } from "zod";
import { managingClientSchema } from "../../access/managing-client.ts";
import { qualifiedName } from "../../access/ownership.ts";
import { AppError } from "../../base/errors.ts";
import { withoutUndefined } from "../../base/fields.ts";
import { stringMapSchema } from "../../base/schema-fields.ts";
import { FALLBACK_ADDRESS } from "./proxied-names.ts";

export const MAX_SANDBOX_NETWORKS = 8;
const MAX_MEMBERS = 250;
/** Each change sends the whole record to all nodes. */
const MAX_RECORD_CHARACTERS = 96 * 1_024;
/** 2,048 subnets of 256 addresses. */
const POOL = { first: "10.88.0.0", count: 2_048 };
export const NETWORK_POOL = `${POOL.first}/13`;
/** For a project in which a large subnet, such as 10.0.0.0/8, covers the first pool. */
const SECOND_POOL = { first: "172.20.0.0", count: 1_024 };
/** The kernel routes these addresses to no member, or the guest needs them for its way out. */
const RESERVED = [
  "0.0.0.0/8",
  "127.0.0.0/8",
  "169.254.0.0/16",
  "224.0.0.0/3",
  `${FALLBACK_ADDRESS}/32`,
];
/** Guests have this subnet for their way out, unless their node has another. */
export const OUTGOING_SUBNET = "10.0.2.0/24";

export const toAddressNumber = (address: string): number =>
  address.split(".").reduce((sum, part) => sum * 256 + Number(part), 0);
export const toAddressText = (number: number): string =>
  [24, 16, 8, 0].map((shift) => (number >>> shift) & 255).join(".");

export function parseSubnet(subnet: string) {
  const [address = "", bits] = subnet.split("/");
  const size = 2 ** (32 - Number(bits));
  return { first: toAddressNumber(address), size, mask: 2 ** 32 - size };
}

export function subnetsOverlap(subnet: string, other: string): boolean {
  const [a, b] = [parseSubnet(subnet), parseSubnet(other)];
  return a.first < b.first + b.size && b.first < a.first + a.size;
}

function contains(subnet: string, address: number): boolean {
  const { first, size } = parseSubnet(subnet);
  return address >= first && address < first + size;
}

/** The first and last address of a subnet belong to no host. */
const isHostAddress = (subnet: string, address: number): boolean =>
  contains(subnet, address - 1) &&
  contains(subnet, address + 1) &&
  !contains(OUTGOING_SUBNET, address);

function isUsable(subnet: string): boolean {
  const { first, size } = parseSubnet(subnet);
  return (
    first % size === 0 &&
    size >= 4 &&
    size <= 2 ** 24 &&
    !RESERVED.some((range) => subnetsOverlap(range, subnet)) &&
    // The gateway and the first members have the first addresses.
    !contains(OUTGOING_SUBNET, first)
  );
}

const word = z
  .string()
  .regex(
    /^[a-zA-Z0-9][\w.-]{0,127}$/,
    "must be up to 128 letters, digits, dots, dashes and underscores",
  );

const networkOptionsSchema = z
  .object({
    ip_range: z.cidrv4().describe("the part of `subnet` for members that choose no address"),
    gateway: z
      .ipv4()
      .describe(
        "the address from which clients of published ports appear to come; default: the " +
          "subnet's first address",
      ),
    reserved: z
      .record(word, z.ipv4())
      .refine((all) => Object.keys(all).length <= 64, "must have at most 64 addresses")
      .describe("addresses that no member gets; the keys are names of your choice"),
    mtu: z.number().int().min(576).max(65_535).describe("default: 65000"),
    client_data: z.string().max(4_096),
  })
  .partial();

export const createNetworkSchema = z.strictObject({
  name: word.refine((name) => !/^(none|host|bridge|default)$/.test(name), "is reserved"),
  subnet: z
    .cidrv4()
    .refine(
      isUsable,
      `must be a subnet from /8 to /30 that does not begin in ${OUTGOING_SUBNET}, and overlaps none of ${RESERVED.join(", ")}`,
    )
    .optional()
    .describe("default: a free /24 of 10.88.0.0/13"),
  ...networkOptionsSchema.shape,
  internal: z
    .boolean()
    .optional()
    .describe("a sandbox that starts only in internal networks reaches nothing outside them"),
  owner: managingClientSchema.optional(),
  labels: stringMapSchema
    .refine((labels) => JSON.stringify(labels).length <= 8_192, "must have at most 8 KiB")
    .optional(),
});
export type CreateNetworkRequest = z.infer<typeof createNetworkSchema>;

/** @throws AppError invalid_request */
export function assertWithinSubnet({
  subnet,
  ip_range,
  gateway,
  reserved = {},
}: CreateNetworkRequest): void {
  const refusal = (pointer: string, what: string) => {
    const detail =
      subnet === undefined ? "needs a subnet" : `is not usable in the subnet ${subnet}`;
    return new AppError("invalid_request", `${what} ${detail}`, {
      meta: { errors: [{ pointer, detail }] },
    });
  };
  if (gateway !== undefined && !(subnet && isHostAddress(subnet, toAddressNumber(gateway))))
    throw refusal("/gateway", `the gateway ${gateway}`);
  for (const address of Object.values(reserved))
    if (!(subnet && contains(subnet, toAddressNumber(address))))
      throw refusal("/reserved", `the reserved address ${address}`);
  if (ip_range === undefined) return;
  const { first, size } = parseSubnet(ip_range);
  if (!(subnet && contains(subnet, first) && size <= parseSubnet(subnet).size))
    throw refusal("/ip_range", `the range ${ip_range}`);
}

export const joinNetworkSchema = z.strictObject({
  aliases: z
    .array(word)
    .max(16)
    .optional()
    .describe("further names, besides the sandbox's name and host name"),
  address: z.ipv4().optional().describe("default: the first free address"),
  links: z
    .array(z.strictObject({ name: word, alias: word }))
    .max(256)
    .optional()
    .describe("further names of other members, which only this sandbox sees"),
  name_server: z
    .boolean()
    .optional()
    .describe(
      "the guest resolves members' names at 127.0.0.11, and eth0 gets this network's address; " +
        "default: true with `guest.container`",
    ),
});
export type JoinNetworkRequest = z.infer<typeof joinNetworkSchema>;

export const startNetworksSchema = z
  .array(joinNetworkSchema.extend({ name: z.string().min(1).max(256) }))
  .max(MAX_SANDBOX_NETWORKS);

const memberSchema = z.looseObject({
  sandbox_id: z.string(),
  created_at: z
    .string()
    .describe("when the sandbox was created, which tells it from a later sandbox with the same id"),
  node_id: z.string(),
  move_count: z.number().optional(),
  name: z.string().optional(),
  hostname: z.string().optional(),
  aliases: z.array(z.string()),
  address: z.ipv4(),
  links: z.array(z.looseObject({ name: z.string(), alias: z.string() })).optional(),
  interface: z
    .number()
    .optional()
    .describe("with `name_server`: number of the guest's interface, such as 0 for eth0"),
  stopped: z
    .boolean()
    .optional()
    .describe(
      "the member's main command does not run; maintained only while some member has `name_server`",
    ),
});
export type NetworkMember = z.infer<typeof memberSchema>;

export const networkRecordSchema = z.looseObject({
  network_id: z.string().regex(/^net-[0-9a-f]{24}$/),
  name: z.string(),
  project: z.string().optional(),
  subnet: z.cidrv4(),
  ...networkOptionsSchema.shape,
  internal: z.boolean(),
  labels: z.record(z.string(), z.string()),
  owner: managingClientSchema.optional(),
  members: z.array(memberSchema).describe("newest first"),
  forked_from: z.string().optional(),
  not_copied: z
    .array(z.string())
    .optional()
    .describe(
      "for a fork: the original's members that were left out because they were paused or stopped",
    ),
  domain: z
    .string()
    .optional()
    .describe("for a fork: the NETWORK part of its members' DNS names, NAME.NETWORK"),
  created_at: z.string(),
  created_by: z.string(),
  token_id: z.string().optional(),
});
export type NetworkRecord = z.infer<typeof networkRecordSchema>;

/** Nodes note their unfinished operations in the record. Neither clients nor restores get them. */
export function withoutOperations(network: NetworkRecord): NetworkRecord {
  const { operations, ...rest } = network;
  return operations === undefined ? network : rest;
}

/** A sandbox's place in a network. */
export const membershipSchema = z.object({
  ...networkRecordSchema.pick({
    network_id: true,
    name: true,
    subnet: true,
    internal: true,
  }).shape,
  gateway: z
    .ipv4()
    .optional()
    .describe("the address from which clients of the sandbox's published ports appear to come"),
  ...memberSchema.pick({ address: true, aliases: true, links: true, interface: true }).shape,
});

export const forkNetworkSchema = z.strictObject({
  count: z.number().int().min(1).max(100).optional().describe("default: 1"),
});

export const networkKey = ({ project, name }: Pick<NetworkRecord, "project" | "name">): string =>
  qualifiedName(project, name);

export const listMemberNames = ({
  sandbox_id,
  hostname = sandbox_id,
  name = hostname,
  aliases,
}: NetworkMember): string[] => [...new Set([hostname, name, ...aliases])];

/** The name comes first, for reverse lookups. Docker's short id is a part of the sandbox's id. */
export function listServedNames(member: NetworkMember): string[] {
  const shortId = /^sb-[0-9a-f]{6}([0-9a-f]{12})[0-9a-f]{6}$/.exec(member.sandbox_id)?.[1];
  return [...new Set([member.name ?? [], listMemberNames(member), shortId ?? []].flat())];
}

export const usesNameServer = (member: Partial<NetworkMember>): boolean =>
  member.interface !== undefined;

export const findGateway = ({
  subnet,
  gateway,
}: Pick<NetworkRecord, "subnet" | "gateway">): string =>
  gateway ?? toAddressText(parseSubnet(subnet).first + 1);

/** The addresses of the subnets that `chooseSubnet` gives out. */
const BLOCK_SIZE = 256;

const toBlock = (address: number, size: number): string => `${address - (address % size)}+${size}`;

/** Names the subnet, or for a smaller subnet the 256 addresses around it. */
export function toSubnetBlock(subnet: string): string {
  const { first, size } = parseSubnet(subnet);
  return toBlock(first, Math.max(size, BLOCK_SIZE));
}

/**
 * The search begins at a place that follows from the name, so that nodes seldom choose the same
 * subnet at the same time.
 * @param isTaken reports whether another network has this result of `toSubnetBlock`
 * @throws AppError no_capacity
 */
export function chooseSubnet(name: string, isTaken: (block: string) => boolean): string {
  const hashName = (factor: number) =>
    name.split("").reduce((hash, letter) => (hash * factor + letter.charCodeAt(0)) % POOL.count, 0);
  // Similar names begin at adjacent places, and would otherwise all search the same taken range.
  // An odd stride reaches every subnet of a pool.
  const [start, stride] = [hashName(31), 2 * ((hashName(101) * 389) % POOL.count) + 1];
  const isFree = (address: number): boolean => {
    for (let size = BLOCK_SIZE; size <= 2 ** 32; size *= 2)
      if (isTaken(toBlock(address, size))) return false;
    return true;
  };
  for (const pool of [POOL, SECOND_POOL]) {
    for (let step = 0; step < pool.count; step++) {
      const first =
        toAddressNumber(pool.first) + ((start + step * stride) % pool.count) * BLOCK_SIZE;
      if (isFree(first)) return `${toAddressText(first)}/24`;
    }
  }
  throw new AppError("no_capacity", "all subnets are taken: delete networks, or name a subnet");
}

/** Returns the chosen address if it is free, or else the first free address of the range. */
function findFreeAddress(network: NetworkRecord, used: readonly string[], chosen?: string) {
  const { subnet, ip_range = subnet, reserved = {}, members } = network;
  // A member may ask for the first address. But in a container with a published port,
  // that address leads back to the container, unless a member had it before.
  const mayTakeFirst =
    chosen !== undefined &&
    (!members.some(usesNameServer) || members.some(({ address }) => address === chosen));
  const gateway = mayTakeFirst ? (network.gateway ?? []) : findGateway(network);
  const taken = new Set([used, gateway, Object.values(reserved)].flat().map(toAddressNumber));
  const { first, size } = parseSubnet(chosen === undefined ? ip_range : `${chosen}/32`);
  const start = first - (first % size);
  for (let number = start; number < start + size; number++)
    if (!taken.has(number) && isHostAddress(subnet, number)) return toAddressText(number);
  return undefined;
}

/** A member keeps its address unless it asks for another. @throws AppError network_conflict */
export function addMember(
  network: NetworkRecord,
  wanted: Pick<NetworkMember, "sandbox_id" | "created_at" | "node_id" | "aliases"> &
    Partial<NetworkMember>,
): NetworkRecord {
  const refusal = (why: string) =>
    new AppError("network_conflict", `network ${network.name} ${why}`);
  const others = network.members.filter((member) => member.sandbox_id !== wanted.sandbox_id);
  const chosen =
    wanted.address ??
    network.members.find((member) => member.sandbox_id === wanted.sandbox_id)?.address;
  const address = findFreeAddress(
    network,
    others.map((other) => other.address),
    chosen,
  );
  if (address === undefined) {
    const { subnet, ip_range = subnet } = network;
    throw refusal(
      `has no free address ${chosen ? `${chosen} in ${subnet}` : `left in ${ip_range}`}`,
    );
  }
  const next = { ...network, members: [withoutUndefined({ ...wanted, address }), ...others] };
  const characters = JSON.stringify(withoutOperations(next)).length;
  if (others.length >= MAX_MEMBERS || characters > MAX_RECORD_CHARACTERS)
    throw refusal(`is full, with ${others.length} sandboxes`);
  return next;
}

/** Returns the network, and all that are connected to it through members. */
export function findEnvironment(
  first: NetworkRecord,
  listByMember: (sandboxId: string) => readonly NetworkRecord[],
): NetworkRecord[] {
  const found = new Map([[first.network_id, first]]);
  for (const { members } of found.values()) {
    for (const other of members.flatMap(({ sandbox_id }) => listByMember(sandbox_id))) {
      if (other.project === first.project) found.getOrInsert(other.network_id, other);
    }
  }
  return [...found.values()];
}
