/** The options of `POST /containers/create`: which are honoured, reported or refused. */
import { posix } from "node:path";
import { z } from "zod";
import { dockerHealthCheckSchema } from "../../../domain/index.ts";
import { parseLink } from "../../sandboxes/docker-values.ts";
import { DockerError } from "../protocol/errors.ts";
import { fromDockerId } from "../protocol/ids.ts";
import { checkLogOptions } from "./log-options.ts";
import { MAX_REFERENCE_LENGTH } from "../../../formats/oci/reference.ts";

const text = z.string();
const texts = z.array(text);
const words = z.union([texts, text.transform((word) => [word])]);
const pairs = z.record(text, text);
const keys = z.record(text, z.unknown());

const volumeOptionsSchema = z
  .looseObject({ Labels: pairs, NoCopy: z.boolean(), Subpath: text })
  .partial();
const tmpfsOptionsSchema = z.looseObject({ SizeBytes: z.number(), Mode: z.number() }).partial();
const bindOptionsSchema = z
  .looseObject({ CreateMountpoint: z.boolean(), Propagation: z.enum(["", "private", "rprivate"]) })
  .partial();
const addressSchema = z.looseObject({ IPv4Address: text }).partial();
export const endpointSchema = z
  .looseObject({
    Aliases: texts,
    Links: texts,
    IPAMConfig: addressSchema,
    IPAddress: text,
    NetworkID: text,
    DriverOpts: z.unknown(),
    MacAddress: z.unknown(),
  })
  .partial();
export type EndpointConfig = z.infer<typeof endpointSchema>;
const mountSchema = z.looseObject({
  Type: text,
  Source: text.default(""),
  Target: text,
  ReadOnly: z.boolean().optional(),
  VolumeOptions: volumeOptionsSchema.optional(),
  TmpfsOptions: tmpfsOptionsSchema.optional(),
  BindOptions: bindOptionsSchema.optional(),
  Consistency: text.optional(),
});

const portBindingsSchema = z.record(
  text,
  z.array(z.object({ HostIp: text.default(""), HostPort: text.default("") })),
);

/** Every guest has these devices, which stand for no hardware. */
const GUEST_DEVICES = ["/dev/net/tun", "/dev/fuse"];

const deviceSchema = z.object({
  PathOnHost: z.string(),
  PathInContainer: z.string().default(""),
  CgroupPermissions: z.string().default("rwm"),
});

/** Describes the first device that a container cannot have: it gets none of the host. */
function findRefusedDevice(
  devices: readonly z.infer<typeof deviceSchema>[] = [],
): string | undefined {
  for (const { PathOnHost: path, PathInContainer: target } of devices) {
    if (!GUEST_DEVICES.includes(path)) return `the host's device ${path} (option Devices)`;
    if (target !== "" && target !== path) return `the device ${path} at another path`;
  }
  return undefined;
}

const hostSchema = z
  .looseObject({
    AutoRemove: z.boolean(),
    Binds: texts,
    Mounts: z.array(mountSchema),
    VolumesFrom: texts,
    NetworkMode: text,
    Links: texts,
    PortBindings: portBindingsSchema,
    PublishAllPorts: z.boolean(),
    RestartPolicy: z.object({ Name: text.default("no"), MaximumRetryCount: z.number().default(0) }),
    Memory: z.number(),
    NanoCpus: z.number(),
    CpuQuota: z.number(),
    CpuPeriod: z.number(),
    PidsLimit: z.number(),
    ShmSize: z.number(),
    Ulimits: z.array(z.object({ Name: text, Soft: z.number(), Hard: z.number() })),
    Tmpfs: pairs,
    Sysctls: pairs,
    ReadonlyRootfs: z.boolean(),
    ExtraHosts: texts,
    Dns: texts,
    DnsSearch: texts,
    DnsOptions: texts,
    GroupAdd: texts,
    ConsoleSize: z.array(z.number()),
    LogConfig: z.object({ Type: text.default(""), Config: pairs.default({}) }),
    Init: z.boolean(),
    Devices: z.array(deviceSchema),
    // A guest's root has all capabilities.
    Privileged: z.boolean(),
    CapAdd: words,
    // As with runc, they only show in `inspect`.
    Annotations: pairs,
    // The client writes this file.
    ContainerIDFile: text,
  })
  .partial();

export const containerConfigSchema = z
  .looseObject({
    Cmd: words,
    Entrypoint: words,
    Env: texts,
    User: text,
    WorkingDir: text,
    Hostname: text,
    Domainname: text,
    Labels: pairs,
    Tty: z.boolean(),
    OpenStdin: z.boolean(),
    StdinOnce: z.boolean(),
    AttachStdin: z.boolean(),
    AttachStdout: z.boolean(),
    AttachStderr: z.boolean(),
    ExposedPorts: keys,
    Volumes: keys,
    MacAddress: z.unknown(),
    NetworkDisabled: z.boolean(),
    NetworkingConfig: z.object({ EndpointsConfig: z.record(text, endpointSchema).default({}) }),
    StopSignal: text,
    StopTimeout: z.number(),
    Healthcheck: dockerHealthCheckSchema,
    // dockerode repeats the query in the body.
    name: text,
    platform: text,
  })
  .partial()
  .extend({ Image: text.min(1).max(MAX_REFERENCE_LENGTH), HostConfig: hostSchema.default({}) });
export type ContainerConfig = z.infer<typeof containerConfigSchema>;

/** They protect or divide the host's kernel, which a guest does not share. */
export const MEANINGLESS =
  /^(CapDrop|SecurityOpt|MaskedPaths|ReadonlyPaths|Cgroup\w*|DeviceCgroupRules|UsernsMode|Isolation|Runtime|Oom\w+|\w*Memory\w*|CpuShares|CpuRealtime\w+|Cpuset\w+|BlkioWeight|(Pid|Ipc|UTS)Mode)$/i;

/** Only below these folders does a masked or read-only path protect nothing but the kernel. */
const isOwnPath = (path: string): boolean => !/^\/(proc|sys)(\/|$)/.test(posix.normalize(path));

/** Clients send most fields, with values that mean nothing. */
export const isSet = (value: unknown): boolean =>
  typeof value === "object" && value !== null
    ? Object.values(value).some(isSet)
    : Boolean(value) && value !== -1;

export const unsupported = (what: string): DockerError =>
  new DockerError(400, `${what} is not supported by templatecenter`);

const listOthers = (given: object, known: object) =>
  Object.entries(given).filter(([name, value]) => !(name in known) && isSet(value));

/** @throws DockerError for the first option that is set, and that the schema lacks */
export function refuseOthers(
  given: object | undefined,
  { shape }: { shape: object },
  owner: string,
): void {
  for (const [name] of listOthers(given ?? {}, shape))
    throw unsupported(`the option ${name} of ${owner}`);
}

/** Returns the request for a sandbox's place in a network. @throws DockerError */
export function toJoinRequest({
  DriverOpts: _driver,
  MacAddress: _mac,
  ...endpoint
}: EndpointConfig = {}) {
  refuseOthers(endpoint, endpointSchema, "an endpoint");
  refuseOthers(endpoint.IPAMConfig, addressSchema, "an endpoint");
  const links = endpoint.Links?.map(parseLink).map(({ name, alias }) => ({
    name: fromDockerId("sb", name),
    alias,
  }));
  return {
    aliases: endpoint.Aliases,
    links: links?.length ? links : undefined,
    address: endpoint.IPAMConfig?.IPv4Address || undefined,
  };
}

/** Returns the MAC address for eth0, which belongs to the container's first network. */
export function findMacAddress({
  MacAddress,
  HostConfig,
  NetworkingConfig,
}: ContainerConfig): string | undefined {
  const toName = (network = "") => network.replace(/^(default)?$/, "bridge");
  const [, first] =
    Object.entries(NetworkingConfig?.EndpointsConfig ?? {}).find(
      ([name]) => toName(name) === toName(HostConfig.NetworkMode),
    ) ?? [];
  const address = [first?.MacAddress, MacAddress].find(isSet);
  return typeof address === "string" ? address : undefined;
}

/** @returns warnings @throws DockerError for the first option that can't be honoured */
export function checkOptions(config: ContainerConfig): string[] {
  const { HostConfig: host } = config;
  const warnings = [
    ...listOthers(config, containerConfigSchema.shape),
    ...listOthers(host, hostSchema.shape),
  ].map(([name, value]) => {
    if (!MEANINGLESS.test(name) || String(value).startsWith("container:"))
      throw unsupported(`the option ${name}`);
    const path = /Paths$/i.test(name) ? [value].flat().map(String).find(isOwnPath) : undefined;
    if (path !== undefined)
      throw new DockerError(
        400,
        `${unsupported(`the path ${JSON.stringify(path)} in ${name}`).message}: mount it read-only, or leave it out of the container`,
      );
    return `${name} has no effect: the container is a VM with its own kernel`;
  });
  const device = findRefusedDevice(host.Devices);
  if (device !== undefined) throw unsupported(device);
  if (host.NetworkMode === "host") throw unsupported("the network host");
  if (host.NetworkMode?.startsWith("container:"))
    throw new DockerError(
      400,
      `${unsupported(`the network ${host.NetworkMode} (compose's network_mode: service:NAME)`).message}, because each container has its own kernel. ` +
        "To restrict a container's network, use network_mode: none or an internal network, or start docker-api with --allow-out or --http",
    );
  for (const mount of host.Mounts ?? []) {
    if (!/^(volume|tmpfs|bind)$/.test(mount.Type))
      throw unsupported(`a mount of type ${mount.Type}`);
    refuseOthers(mount, mountSchema, "a mount");
    refuseOthers(mount.VolumeOptions, volumeOptionsSchema, "a mount");
    refuseOthers(mount.TmpfsOptions, tmpfsOptionsSchema, "a mount");
    refuseOthers(mount.BindOptions, bindOptionsSchema, "a mount");
  }
  for (const endpoint of Object.values(config.NetworkingConfig?.EndpointsConfig ?? {})) {
    if (isSet(endpoint.DriverOpts))
      warnings.push("DriverOpts has no effect: a network passes only IP packets");
    if (isSet(endpoint.MacAddress) && endpoint.MacAddress !== findMacAddress(config))
      warnings.push("MacAddress has no effect in a further network, which passes only IP packets");
  }
  warnings.push(...checkLogOptions(host.LogConfig));
  return warnings;
}
