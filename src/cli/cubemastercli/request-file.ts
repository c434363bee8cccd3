/** Reads create requests as they were written for CubeSandbox. */
import { AppError } from "../../domain/core.ts";
import type { CliIo } from "../../client/api/io.ts";
import { readRequest } from "../kit/template-args.ts";

type Fields = Readonly<Record<string, unknown>>;

const isFields = (value: unknown): value is Fields =>
  typeof value === "object" && value !== null && !Array.isArray(value);

const NETWORK_NAMES: Readonly<Record<string, string>> = {
  allowInternetAccess: "allow_internet_access",
  allowOut: "allow_out",
  denyOut: "deny_out",
};

/** An empty list counts as unset. */
const isUnset = (value: unknown): boolean =>
  value === null || value === undefined || (Array.isArray(value) && value.length === 0);

const translateNetwork = (config: Fields): Fields =>
  Object.fromEntries(
    Object.entries(config)
      .filter(([, value]) => !isUnset(value))
      .map(([name, value]) => [NETWORK_NAMES[name] ?? name, value]),
  );

/** CubeSandbox nests a probe's port and path in `probe_handler.http_get`. */
function translateProbe(probe: Fields): Fields {
  const { probe_handler: handler, probe_timeout_ms: _each, ...rest } = probe;
  const get = isFields(handler) ? handler["http_get"] : undefined;
  if (!isFields(get)) return probe;
  const { port, path } = get;
  return { ...rest, port, ...(isUnset(path) ? {} : { path }) };
}

const translateContainer = (container: unknown): unknown =>
  isFields(container) && isFields(container["probe"])
    ? { ...container, probe: translateProbe(container["probe"]) }
    : container;

/** Translates the names of fields that are named differently here. Unknown fields stay. */
export function translated(request: Fields): Record<string, unknown> {
  const {
    requestID: _id,
    RequestID: _other,
    cubevs_context: cubevsContext,
    cube_network_config: network = cubevsContext,
    containers,
    ...rest
  } = request;
  return {
    ...rest,
    ...(isFields(network) ? { cube_network_config: translateNetwork(network) } : {}),
    ...(Array.isArray(containers) ? { containers: containers.map(translateContainer) } : {}),
  };
}

/** @param file `-`: standard input @throws AppError invalid_request */
export const readOldRequest = async (io: CliIo, file: string): Promise<Record<string, unknown>> =>
  translated(await readRequest(io, file));

export interface NetworkFlags {
  readonly allowInternetAccess?: boolean;
  readonly allowOutCidr?: readonly string[];
  readonly denyOutCidr?: readonly string[];
}

export const hasNetworkFlags = (flags: NetworkFlags): boolean =>
  [flags.allowInternetAccess, flags.allowOutCidr, flags.denyOutCidr].some(
    (value) => value !== undefined,
  );

export const needsFile = (): AppError =>
  new AppError(
    "invalid_request",
    "flags for the network need --file: they change the request in it",
  );

/** Adds what flags say about the network to the request's rules. */
export function withNetworkFlags(request: Fields, flags: NetworkFlags): Fields {
  if (!hasNetworkFlags(flags)) return request;
  const config = isFields(request["cube_network_config"]) ? request["cube_network_config"] : {};
  const joined = (name: string, more: readonly string[] = []) => {
    const own = Array.isArray(config[name]) ? (config[name] as string[]) : [];
    const all = [...new Set([...own, ...more])];
    return all.length === 0 ? {} : { [name]: all };
  };
  const { allowInternetAccess: allowed } = flags;
  return {
    ...request,
    cube_network_config: {
      ...config,
      ...(allowed === undefined ? {} : { allow_internet_access: allowed }),
      ...joined("allow_out", flags.allowOutCidr),
      ...joined("deny_out", flags.denyOutCidr),
    },
  };
}

export interface RequestFlags extends NetworkFlags {
  readonly templateVersion?: string;
  readonly snapshotDir?: string;
  readonly instanceType?: string;
  readonly node?: string[];
}

const VERSIONS = [
  "cube.master.appsnapshot.version",
  "cube.master.appsnapshot.template.version",
] as const;

/** Changes a create request as the flags of `tpl create` say. */
export function withFlags(io: CliIo, request: Fields, flags: RequestFlags): Fields {
  const { templateVersion: version = "", snapshotDir, instanceType, node } = flags;
  if (snapshotDir !== undefined) {
    io.err("warning: --snapshot-dir has no effect: each node has a folder of its own\n");
  }
  const { annotations } = request;
  const versions = Object.fromEntries(VERSIONS.map((name) => [name, version]));
  const changed = {
    ...request,
    ...(version === ""
      ? {}
      : { annotations: { ...(isFields(annotations) ? annotations : {}), ...versions } }),
    ...(instanceType === undefined ? {} : { instance_type: instanceType }),
    ...(node === undefined ? {} : { distribution_scope: node }),
  };
  return withNetworkFlags(changed, flags);
}
