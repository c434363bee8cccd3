/** Describes containers as docker's `inspect` and `ps` do. */
import {
  findMainEnd,
  isMainRunning,
  listAllMounts,
  toExitCode,
  wantsRestart,
} from "../../../domain/index.ts";
import type { Container } from "./containers.ts";
import {
  CONTAINER_DEFAULTS,
  NETWORK_DEFAULTS,
  describeConfig,
  describeHostConfig,
  getNetworkMode,
} from "./description-defaults.ts";
import { toBridgeAddress, toEndpoints } from "./endpoint-views.ts";
import { describeStartError } from "../protocol/errors.ts";
import { toImageId } from "../protocol/ids.ts";
import { toPortKey } from "./published-ports.ts";
import { toEnvironment } from "../options/sandbox-request.ts";

const NEVER = "0001-01-01T00:00:00Z";

export function toContainerState({ sandbox, stored }: Container, nowMs: number) {
  const { main = {}, status } = sandbox;
  const isRunning = isMainRunning(sandbox);
  const Restarting =
    wantsRestart(sandbox, nowMs) || (status === "STARTING" && main.started_at !== undefined);
  const Paused = isRunning && status === "PAUSED";
  const end = findMainEnd(sandbox);
  const failure =
    main.error && describeStartError(main.error.code, main.error.detail, stored.main?.command[0]);
  const resting = Restarting ? "restarting" : end === undefined ? "created" : "exited";
  const known = Paused ? "paused" : isRunning ? "running" : resting;
  return {
    // Compose would report a "running" service as fine, and tries to start this one instead.
    Status: sandbox.unreachable === true ? "unknown" : known,
    Running: isRunning || Restarting,
    Paused,
    Restarting,
    OOMKilled: !isRunning && end?.reason === "out_of_memory",
    Dead: false,
    // The VM's process may be on another host, and some clients kill this number on their own.
    Pid: 0,
    ExitCode: failure?.exitCode ?? (isRunning || end === undefined ? 0 : toExitCode(end)),
    Error: failure?.text ?? "",
    StartedAt: main.started_at ?? NEVER,
    FinishedAt: end?.at ?? NEVER,
    Health: main.health && {
      Status: isRunning ? main.health : "unhealthy",
      FailingStreak: stored.health?.failures ?? 0,
      Log: (stored.health?.checks ?? []).map((check) => ({
        Start: check.started_at,
        End: check.ended_at,
        ExitCode: check.exit_code,
        Output: check.output,
      })),
    },
  };
}

export const toMounts = ({ sandbox, stored, binds }: Container) =>
  [
    ...listAllMounts(sandbox, stored).map((mount) => ({
      ...mount,
      volume: mount.name,
      source: "",
    })),
    ...binds,
  ].map(({ volume, source, path, read_only }) => ({
    ...(volume === undefined
      ? { Type: "bind", Propagation: "rprivate" }
      : { Type: "volume", Driver: "local", Propagation: "" }),
    Name: volume,
    Source: source,
    Destination: path,
    Mode: "",
    RW: read_only !== true,
  }));

export const listOwnVariables = ({ stored, linkVariables = [] }: Container) =>
  Object.entries(toEnvironment(stored.env)).filter(([name]) => !linkVariables.includes(name));

const listOpenPorts = ({ sandbox, ports }: Container) =>
  isMainRunning(sandbox) && sandbox.forked_from === undefined ? ports : [];

export function inspectContainer(container: Container, nowMs: number) {
  const { id, name, labels, sandbox, stored, entrypointLength, config } = container;
  const command = stored.main?.command ?? [];
  const Ports: Record<string, object[] | null> = {};
  for (const port of isMainRunning(sandbox) ? Object.keys(config.ExposedPorts ?? {}) : [])
    Ports[port] = null;
  for (const { host, local, ...port } of listOpenPorts(container))
    (Ports[toPortKey(port)] ??= []).push({ HostIp: host, HostPort: String(local) });
  return {
    ...CONTAINER_DEFAULTS,
    Id: id,
    Name: `/${name}`,
    Created: sandbox.created_at,
    Path: command[0],
    Args: command.slice(1),
    State: toContainerState(container, nowMs),
    Image: container.imageId ?? toImageId(sandbox.variant_of ?? sandbox.template_id),
    RestartCount: sandbox.restart_count ?? 0,
    Mounts: toMounts(container),
    Config: {
      ...describeConfig(config),
      Hostname: config.Hostname || sandbox.sandbox_id,
      Env: [...listOwnVariables(container).map((entry) => entry.join("=")), ...(config.Env ?? [])],
      Entrypoint: entrypointLength === 0 ? null : command.slice(0, entrypointLength),
      Cmd: command.slice(entrypointLength),
      Labels: labels,
    },
    HostConfig: describeHostConfig(config),
    NetworkSettings: {
      ...NETWORK_DEFAULTS,
      ...toBridgeAddress(container),
      Ports,
      Networks: toEndpoints(container),
    },
  };
}

function describeAge(since: string, nowMs: number): string {
  const seconds = Math.max(0, nowMs - Date.parse(since)) / 1_000;
  const [unit, length] = Object.entries({ days: 86_400, hours: 3_600, minutes: 60 }).find(
    (entry) => seconds >= 2 * entry[1],
  ) ?? ["seconds", 1];
  return `${Math.floor(seconds / length)} ${unit}`;
}

function describeStatus(state: ReturnType<typeof toContainerState>, nowMs: number): string {
  if (state.Status === "created") return "Created";
  if (!state.Running || state.Restarting)
    return `${state.Restarting ? "Restarting" : "Exited"} (${state.ExitCode}) ${describeAge(state.FinishedAt, nowMs)} ago`;
  const detail = state.Paused
    ? "Paused"
    : state.Health?.Status.replace("starting", "health: starting");
  return `Up ${describeAge(state.StartedAt, nowMs)}${detail === undefined ? "" : ` (${detail})`}`;
}

export function summarizeContainer(container: Container, nowMs: number) {
  const { id, name, labels, sandbox, stored, config } = container;
  const state = toContainerState(container, nowMs);
  return {
    Id: id,
    Names: [`/${name}`],
    Image: config.Image,
    ImageID: container.imageId ?? toImageId(sandbox.variant_of ?? sandbox.template_id),
    Command: stored.main?.command.join(" ") ?? "",
    Created: Math.floor(Date.parse(sandbox.created_at) / 1_000),
    Ports: listOpenPorts(container).map(({ port, host, local, protocol }) => ({
      IP: host,
      PrivatePort: port,
      PublicPort: local,
      Type: protocol ?? "tcp",
    })),
    Labels: labels,
    State: state.Status,
    Status:
      sandbox.unreachable === true
        ? `Unknown (node ${sandbox.node_id} does not respond)`
        : describeStatus(state, nowMs),
    HostConfig: { NetworkMode: getNetworkMode(config) },
    NetworkSettings: { Networks: toEndpoints(container) },
    Mounts: toMounts(container),
  };
}
