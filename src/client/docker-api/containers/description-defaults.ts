/**
 * The fields that dockerd has in every container's description. Clients read them without checking
 * that they exist.
 */
import { type ContainerConfig, isSet } from "../options/container-config.ts";

const fill = <Value>(value: Value, names: string): Record<string, Value> =>
  Object.fromEntries(names.split(/\s+/).map((name) => [name, value]));

export const CONTAINER_DEFAULTS = {
  ...fill(
    "",
    "ResolvConfPath HostnamePath HostsPath LogPath MountLabel ProcessLabel AppArmorProfile",
  ),
  ExecIDs: null,
  Driver: "templatecenter",
  GraphDriver: { Name: "templatecenter", Data: null },
  Platform: "linux",
  RestartCount: 0,
};

export const NETWORK_DEFAULTS = {
  ...fill("", "Bridge SandboxID SandboxKey LinkLocalIPv6Address"),
  ...fill(null, "SecondaryIPAddresses SecondaryIPv6Addresses"),
  HairpinMode: false,
  LinkLocalIPv6PrefixLen: 0,
};

const CONFIG_DEFAULTS = {
  ...fill("", "Domainname User WorkingDir"),
  ...fill(false, "AttachStdin AttachStdout AttachStderr Tty OpenStdin StdinOnce"),
  OnBuild: null,
};

const HOST_DEFAULTS = {
  ...fill(
    "",
    `ContainerIDFile VolumeDriver Cgroup CgroupParent PidMode UTSMode UsernsMode Isolation
    CpusetCpus CpusetMems`,
  ),
  ...fill(false, "AutoRemove Privileged PublishAllPorts ReadonlyRootfs OomKillDisable"),
  ...fill(
    0,
    `OomScoreAdj ShmSize Memory MemoryReservation MemorySwap NanoCpus CpuShares CpuPeriod CpuQuota
    CpuRealtimePeriod CpuRealtimeRuntime CpuCount CpuPercent BlkioWeight IOMaximumIOps
    IOMaximumBandwidth`,
  ),
  ...fill(
    null,
    `Binds PortBindings VolumesFrom CapAdd CapDrop Dns DnsOptions DnsSearch ExtraHosts GroupAdd Links
    SecurityOpt Devices DeviceCgroupRules DeviceRequests Ulimits MaskedPaths ReadonlyPaths
    BlkioWeightDevice BlkioDeviceReadBps BlkioDeviceWriteBps BlkioDeviceReadIOps BlkioDeviceWriteIOps`,
  ),
  ConsoleSize: [0, 0],
};

export const getNetworkMode = ({ HostConfig }: ContainerConfig): string =>
  HostConfig.NetworkMode?.replace(/^default$/, "") || "bridge";

const unlessEmpty = (keys: object | undefined) =>
  Object.keys(keys ?? {}).length > 0 ? keys : undefined;

export function describeConfig(given: ContainerConfig) {
  const { HostConfig: _host, NetworkingConfig: _networks, ...config } = given;
  return {
    ...CONFIG_DEFAULTS,
    ...config,
    ExposedPorts: unlessEmpty(config.ExposedPorts),
    Volumes: unlessEmpty(config.Volumes) ?? null,
  };
}

export function describeHostConfig(config: ContainerConfig) {
  const { HostConfig: host } = config;
  // Clients send 0, -1 or a blank for these, and dockerd then shows its default.
  const or = (name: string, standard: unknown) => ({
    [name]: isSet(host[name]) ? host[name] : standard,
  });
  return {
    ...HOST_DEFAULTS,
    ...host,
    ...or("PidsLimit", null),
    ...or("MemorySwappiness", null),
    ...or("IpcMode", "private"),
    ...or("CgroupnsMode", "private"),
    ...or("Runtime", config["Runtime"] ?? "runc"),
    RestartPolicy: {
      MaximumRetryCount: 0,
      ...host.RestartPolicy,
      Name: host.RestartPolicy?.Name || "no",
    },
    NetworkMode: getNetworkMode(config),
    LogConfig: { Type: host.LogConfig?.Type || "json-file", Config: host.LogConfig?.Config ?? {} },
  };
}
