/** Translates the configuration of a container into the request for its sandbox. */
import { posix } from "node:path";
import type { Mount } from "../sandboxes/mounts.ts";
import {
  type ImageInfo,
  MIN_GUEST_MEMORY_MIB,
  fromDockerHealthCheck,
  toDockerHealthCheck,
} from "../../domain/index.ts";
import { splitPair } from "../../daemon/cli/kit/pair-files.ts";
import { signalNumber } from "../sandboxes/signal-number.ts";
import { parseExtraHost } from "../../daemon/cli/sandboxes/guest-flags.ts";
import { type ContainerConfig, unsupported } from "./container-config.ts";
import { DockerError } from "./errors.ts";

type Host = ContainerConfig["HostConfig"];

export const toKeys = (names: readonly string[] = []) =>
  Object.fromEntries(names.map((name) => [name, {}]));

export const toEnvironment = (pairs: readonly string[] = []): Record<string, string> =>
  Object.fromEntries(pairs.filter((one) => one.indexOf("=") > 0).map((one) => splitPair(one)));

export const toTerminal = ([rows, columns]: readonly number[] = []) => ({
  rows: rows || 24,
  columns: columns || 80,
});

/** Adds the settings of the image, as `inspect` shows them. */
export function withImageDefaults(
  given: ContainerConfig,
  { config: image }: ImageInfo,
): ContainerConfig {
  const { Entrypoint, Cmd = [] } = given;
  const check = fromDockerHealthCheck(given.Healthcheck, image);
  return {
    ...given,
    Entrypoint: Entrypoint?.join() === "" ? [] : (Entrypoint ?? image.entrypoint),
    Cmd: Cmd.length > 0 || Entrypoint?.length ? Cmd : image.cmd,
    User: given.User || image.user,
    WorkingDir: given.WorkingDir || image.working_dir,
    Labels: { ...image.labels, ...given.Labels },
    ExposedPorts: { ...toKeys(image.exposed_ports), ...given.ExposedPorts },
    Volumes: { ...toKeys(image.volumes), ...given.Volumes },
    StopSignal: given.StopSignal || image.stop_signal,
    Healthcheck: check && toDockerHealthCheck(check),
  };
}

export function listMounts({ Binds = [], Mounts = [] }: Host): Mount[] {
  const bound = Binds.map((text): Mount => {
    const [name = "", path = "", modes = "rw"] = text.split(":");
    if (!path.startsWith("/"))
      throw new DockerError(400, `invalid volume specification: '${text}'`);
    for (const mode of modes.split(","))
      if (!/^(ro|rw|z|Z|r?private|cached|delegated|consistent)$/.test(mode))
        throw unsupported(`the mode ${mode} of a volume`);
    return {
      name,
      path,
      read_only: modes.split(",").includes("ro"),
      ...(name.startsWith("/") && { bind: "created" }),
    };
  });
  const others = Mounts.filter(
    ({ Type, Source }) => Type === "bind" || (Type === "volume" && Source !== ""),
  ).map(({ Type, Source, Target, ReadOnly, BindOptions }): Mount => {
    if (Type === "bind" && !Source.startsWith("/"))
      throw new DockerError(400, `invalid mount path: '${Source}' mount path must be absolute`);
    return {
      name: Source,
      path: Target,
      read_only: ReadOnly,
      ...(Type === "bind" && { bind: BindOptions?.CreateMountpoint ? "created" : "existing" }),
    };
  });
  return [...bound, ...others].map((one) => ({ ...one, path: posix.resolve("/", one.path) }));
}

function toGuestOptions({ Hostname, Volumes = {}, HostConfig: host }: ContainerConfig) {
  const unnamed = (type: string) =>
    (host.Mounts ?? []).filter(({ Type, Source }) => Type === type && Source === "");
  return {
    hostname: Hostname || undefined,
    hosts: host.ExtraHosts?.map(parseExtraHost),
    dns: host.Dns,
    dns_search: host.DnsSearch,
    dns_options: host.DnsOptions,
    tmpfs: [
      ...Object.entries(host.Tmpfs ?? {}).map(([path, options]) => ({
        path,
        options: options || undefined,
      })),
      ...unnamed("tmpfs").map(({ Target, ReadOnly, TmpfsOptions: { SizeBytes, Mode } = {} }) => ({
        path: Target,
        options:
          [ReadOnly && "ro", SizeBytes && `size=${SizeBytes}`, Mode && `mode=${Mode.toString(8)}`]
            .filter(Boolean)
            .join() || undefined,
      })),
    ],
    shm_bytes: host.ShmSize || undefined,
    read_only: host.ReadonlyRootfs,
    writable_folders: [
      ...Object.keys(Volumes),
      ...unnamed("volume").map(({ Target }) => Target),
    ].filter((path) => !listMounts(host).some((one) => one.path === path)),
    fill_volumes: true,
    ulimits: host.Ulimits?.map(({ Name, Soft, Hard }) => ({ name: Name, soft: Soft, hard: Hard })),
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

export function toSize({ NanoCpus = 0, CpuQuota = 0, CpuPeriod, Memory }: Host) {
  const cpus = NanoCpus / 1e9 || CpuQuota / (CpuPeriod || 100_000);
  return {
    cpus: cpus > 0 ? `${Math.ceil(cpus * 1_000)}m` : undefined,
    memory: Memory ? toMemory(Memory) : undefined,
  };
}

export const toRestart = ({ RestartPolicy: policy }: Host): string | undefined =>
  policy?.MaximumRetryCount
    ? `${policy.Name}:${policy.MaximumRetryCount}`
    : policy?.Name || undefined;

/** @throws DockerError */
export function toSandboxRequest(config: ContainerConfig) {
  const { Entrypoint = [], Cmd = [], HostConfig: host, StopSignal, StopTimeout } = config;
  const command = [...Entrypoint, ...Cmd];
  if (command.length === 0) throw new DockerError(400, "no command specified");
  return {
    idle: true,
    env: toEnvironment(config.Env),
    main: {
      command,
      user: config.User || undefined,
      working_dir: config.WorkingDir || undefined,
      stdin: config.OpenStdin,
      terminal: config.Tty ? toTerminal(host.ConsoleSize) : undefined,
      stop_signal: StopSignal ? signalNumber(StopSignal) : undefined,
      stop_grace_s: StopTimeout && toGrace(StopTimeout),
      health_check: fromDockerHealthCheck(config.Healthcheck, {}),
    },
    guest: toGuestOptions(config),

    network:
      host.NetworkMode === "none" || config.NetworkDisabled
        ? { allow_internet_access: false }
        : undefined,
    delete_when: host.AutoRemove ? "stopped" : undefined,
    restart: toRestart(host),
    ...toSize(host),
  };
}
