/** The options of `POST /networks/create`: which are honoured, reported or refused. */
import { z } from "zod";
import {
  type CreateNetworkRequest,
  type NetworkRecord,
  findGateway,
} from "../../../domain/index.ts";
import { refuseOthers, unsupported } from "./container-config.ts";
import { DockerError } from "../protocol/errors.ts";

const text = z.string();
const pairs = z.record(text, text);
const rangeSchema = z
  .looseObject({ Subnet: text, IPRange: text, Gateway: text, AuxiliaryAddresses: pairs })
  .partial();
const ipamSchema = z
  .looseObject({ Driver: z.enum(["", "default"]), Config: z.array(rangeSchema) })
  .partial();
export const networkOptionsSchema = z
  .looseObject({
    Driver: text,
    Internal: z.boolean(),
    Labels: pairs,
    IPAM: ipamSchema,
    Options: pairs,
    EnableIPv6: z.boolean(),
    Attachable: z.boolean(),
    // Every network is like this.
    CheckDuplicate: z.boolean(),
    EnableIPv4: z.literal(true),
    Scope: z.enum(["", "local"]),
  })
  .partial()
  .extend({ Name: text });

/** What `inspect` echoes. */
const clientDataSchema = z.object({ Options: pairs, Attachable: z.boolean() });

const PREFIX = "com.docker.network.";
const MTU = `${PREFIX}driver.mtu`;
const TRUE = /^(1|t|true)$/i;
/** The values with which an option asks for what every network does. Others would isolate it. */
const FIXED_OPTIONS = new Map([
  [`${PREFIX}bridge.enable_icc`, TRUE],
  [`${PREFIX}bridge.enable_ip_masquerade`, TRUE],
  [`${PREFIX}bridge.inhibit_ipv4`, /^(0|f|false)$/i],
  [`${PREFIX}bridge.gateway_mode_ipv4`, /^nat$/],
]);

/** @returns warnings @throws DockerError */
const checkDriverOptions = (options: Readonly<Record<string, string>>): string[] =>
  Object.entries(options).flatMap(([name, value]) => {
    if (name === MTU && !/^\d+$/.test(value))
      throw new DockerError(400, `the option ${name} must be a number, not "${value}"`);
    if (FIXED_OPTIONS.get(name)?.test(value) === false)
      throw unsupported(`the option ${name}=${value} of a network`);
    return name === MTU || FIXED_OPTIONS.has(name)
      ? []
      : `${name} has no effect: a network has no device on the host`;
  });

/** @throws DockerError for the first option that can't be honoured */
export function toNetworkRequest(given: z.infer<typeof networkOptionsSchema>) {
  const { Driver, IPAM, Options = {}, Attachable = false } = given;
  const ranges = IPAM?.Config ?? [];
  const isV6 = ({ Subnet = "" }: z.infer<typeof rangeSchema>) => Subnet.includes(":");
  const [range, another] = ranges.filter((range) => !isV6(range));
  refuseOthers(given, networkOptionsSchema, "a network");
  refuseOthers(IPAM, ipamSchema, "a network");
  refuseOthers(range, rangeSchema, "a network");
  if (Driver && Driver !== "bridge") throw unsupported(`the network driver ${Driver}`);
  if (another !== undefined) throw unsupported("a second IPv4 subnet of a network");
  const warnings = checkDriverOptions(Options);
  if (given.EnableIPv6 === true || ranges.some(isV6))
    warnings.push("IPv6 has no effect: the containers of a network reach each other by IPv4");
  const reserved = range?.AuxiliaryAddresses ?? {};
  const request: CreateNetworkRequest = {
    name: given.Name,
    internal: given.Internal,
    subnet: range?.Subnet || undefined,
    ip_range: range?.IPRange || undefined,
    gateway: range?.Gateway || undefined,
    reserved: Object.keys(reserved).length > 0 ? reserved : undefined,
    mtu: Number(Options[MTU]) || undefined,
    labels: given.Labels,
    client_data: JSON.stringify({ Options, Attachable }),
  };
  return { request, warnings };
}

function readClientData({ client_data = "" }: NetworkRecord) {
  try {
    return clientDataSchema.parse(JSON.parse(client_data));
  } catch {
    return {};
  }
}

export const describeNetworkOptions = (network: NetworkRecord) => ({
  ...readClientData(network),
  Internal: network.internal,
  IPAM: {
    Driver: "default",
    Config: [
      {
        Subnet: network.subnet,
        IPRange: network.ip_range,
        Gateway: findGateway(network),
        AuxiliaryAddresses: network.reserved,
      },
    ],
  },
});
