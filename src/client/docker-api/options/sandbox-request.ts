/** Translates the configuration of a container into the request for its sandbox. */
import {
  type ContainerOptions,
  type ContainerVolume,
  resolveContainerCommand,
  toContainerRequest,
} from "../../../domain/core.ts";
import {
  type ImageInfo,
  MIN_GUEST_MEMORY_MIB,
  type RunSandboxRequest,
  ULIMIT_NAMES,
  tcpPorts,
  toDockerHealthCheck,
} from "../../../domain/index.ts";
import { type HostFolder, toGuestFolder } from "../../folders/host-folder.ts";
import { parseExtraHost } from "../../sandboxes/docker-values.ts";
import { type ContainerConfig, findMacAddress, unsupported } from "./container-config.ts";
import { type ContainerMount, toAnonymousMount } from "./container-mounts.ts";
import { DockerError } from "../protocol/errors.ts";
import { toLogOptions } from "./log-options.ts";
import { withBindMode } from "./tmpfs-modes.ts";

type Host = ContainerConfig["HostConfig"];

export const toKeys = (names: readonly string[] = []) =>
  Object.fromEntries(names.map((name) => [name, {}]));

export const toEnvironment = (pairs: readonly string[] = []): Record<string, string> =>
  Object.fromEntries(
    pairs.flatMap((pair) => {
      const at = pair.indexOf("=");
      return at > 0 ? [[pair.slice(0, at), pair.slice(at + 1)]] : [];
    }),
  );

export const toTerminal = ([rows, columns]: readonly number[] = []) => ({
  rows: rows || 24,
  columns: columns || 80,
});

const toContainerImage = (image: ImageInfo["config"]) => ({
  ...image,
  exposed_ports: tcpPorts(image.exposed_ports),
});

const toCommandOptions = (given: ContainerConfig): ContainerOptions => ({
  entrypoint: given.Entrypoint,
  args: given.Cmd,
  stopSignal: given.StopSignal,
  healthCheck: given.Healthcheck,
  inheritsStopSignal: true,
  inheritsHealthCheck: true,
});

/** Adds the settings of the image, as `inspect` shows them. */
export function withImageDefaults(
  given: ContainerConfig,
  { config: image }: ImageInfo,
): ContainerConfig {
  const { entrypoint, args, stopSignal, healthCheck } = resolveContainerCommand(
    toContainerImage(image),
    toCommandOptions(given),
  );
  return {
    ...given,
    Entrypoint: entrypoint,
    Cmd: args,
    User: given.User || image.user,
    WorkingDir: given.WorkingDir || image.working_dir,
    Labels: { ...image.labels, ...given.Labels },
    ExposedPorts: { ...toKeys(image.exposed_ports), ...given.ExposedPorts },
    Volumes: { ...toKeys(image.volumes), ...given.Volumes },
    StopSignal: stopSignal,
    Healthcheck: healthCheck && toDockerHealthCheck(healthCheck),
  };
}

function toUlimit({ Name, Soft: soft, Hard: hard }: NonNullable<Host["Ulimits"]>[number]) {
  const name = ULIMIT_NAMES.find((known) => known === Name);
  if (name === undefined) throw unsupported(`the ulimit ${Name}`);
  return { name, soft, hard };
}

function toGuestOptions({ Hostname, Domainname, HostConfig: host }: ContainerConfig) {
  const tmpfsMounts = (host.Mounts ?? []).filter(({ Type }) => Type === "tmpfs");
  return {
    container: { init: host.Init, ...toLimits(host) },
    hostname: Hostname || undefined,
    domain_name: Domainname || undefined,
    hosts: host.ExtraHosts?.map(parseExtraHost),
    dns: host.Dns,
    dns_search: host.DnsSearch,
    dns_options: host.DnsOptions,
    tmpfs: [
      ...Object.entries(host.Tmpfs ?? {}).map(([path, options]) => ({
        path,
        options: options || undefined,
      })),
      ...tmpfsMounts.map(({ Target, ReadOnly, TmpfsOptions: { SizeBytes, Mode } = {} }) => ({
        path: Target,
        options:
          [ReadOnly && "ro", SizeBytes && `size=${SizeBytes}`, Mode && `mode=${Mode.toString(8)}`]
            .filter(Boolean)
            .join() || undefined,
      })),
    ],
    shm_bytes: host.ShmSize || undefined,
    ...toLogOptions(host.LogConfig),
    read_only: host.ReadonlyRootfs,
    ulimits: host.Ulimits?.map(toUlimit),
    pids_limit: Math.max(0, host.PidsLimit ?? 0) || undefined,
    groups: host.GroupAdd,
    sysctls: host.Sysctls,
  };
}

/** Docker waits for ever after a negative time, and a node for an hour. */
export const toGrace = (seconds: number): number =>
  seconds < 0 ? 3_600 : Math.min(seconds, 3_600);

export const toMemory = (bytes: number): string =>
  `${Math.max(MIN_GUEST_MEMORY_MIB, Math.ceil(bytes / 2 ** 20))}Mi`;

export function toLimits({ NanoCpus = 0, CpuQuota = 0, CpuPeriod, Memory }: Host) {
  const cpus = NanoCpus / 1e9 || CpuQuota / (CpuPeriod || 100_000);
  return {
    cpu_millis: cpus > 0 ? Math.round(cpus * 1_000) : undefined,
    memory_bytes: Math.max(0, Memory ?? 0) || undefined,
  };
}

/** For a sandbox without `guest.container`, whose only limit is its size. */
export function toSize(host: Host) {
  const { cpu_millis, memory_bytes } = toLimits(host);
  return {
    cpus: cpu_millis === undefined ? undefined : `${cpu_millis}m`,
    memory: memory_bytes === undefined ? undefined : toMemory(memory_bytes),
  };
}

export const toRestart = ({ RestartPolicy: policy }: Host): string | undefined =>
  policy?.MaximumRetryCount
    ? `${policy.Name}:${policy.MaximumRetryCount}`
    : policy?.Name || undefined;

/** @throws DockerError */
export function toSandboxRequest(
  config: ContainerConfig,
  { template_id: templateId, config: image }: ImageInfo,
  {
    volumes,
    binds,
  }: {
    volumes: readonly ContainerVolume[];
    binds: readonly (HostFolder & Pick<ContainerMount, "volume">)[];
  },
): RunSandboxRequest {
  const { HostConfig: host, StopTimeout } = config;
  const { tmpfs, ...options } = toGuestOptions(config);
  const guest = {
    ...options,
    mac_address: findMacAddress(config)?.toLowerCase().replaceAll("-", ":"),
    tmpfs: tmpfs.map((mount) => withBindMode(mount, [...binds, ...volumes, ...tmpfs])),
    folders: binds.map(toGuestFolder),
  };
  const request = toContainerRequest(
    { templateId, image: toContainerImage(image) },
    {
      ...toCommandOptions(config),
      process: {
        user: config.User || image.user || undefined,
        working_dir: config.WorkingDir || image.working_dir || undefined,
        stdin: config.OpenStdin,
        terminal: config.Tty ? toTerminal(host.ConsoleSize) : undefined,
        stop_grace_s: StopTimeout && toGrace(StopTimeout),
      },
      volumes,
      anonymousVolumes: {
        paths: Object.keys(config.Volumes ?? {}),
        mountedPaths: [...guest.tmpfs, ...binds].map(({ path }) => path),
        describe: toAnonymousMount,
      },
    },
  );
  if (request.main === undefined) throw new DockerError(400, "no command specified");
  const served = binds.flatMap(({ volume }) => volume ?? []);
  return {
    ...request,
    env: toEnvironment(config.Env),
    guest,
    served_volumes: served.length > 0 ? served : undefined,
    network:
      host.NetworkMode === "none" || config.NetworkDisabled
        ? { allow_internet_access: false }
        : undefined,
    delete_when: host.AutoRemove ? "stopped" : undefined,
    restart: toRestart(host),
  };
}
