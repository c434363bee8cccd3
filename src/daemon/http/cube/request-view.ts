/** Shows requests for sandboxes as clients of `/cube/` know them: the reverse of reading them. */
import type { ContainerSpec, RenderedRequest, SandboxRequest } from "../../../domain/index.ts";

type Mount = Readonly<{ name?: string; mount_path?: string; read_only?: boolean }>;

function probeView({ port, path, ...times }: NonNullable<ContainerSpec["probe"]>) {
  const handler = path === undefined ? { tcp_socket: { port } } : { http_get: { path, port } };
  return { probe_handler: handler, ...times };
}

const mountView = ({ mount_path, read_only, ...rest }: Mount) => ({
  ...rest,
  container_path: mount_path,
  ...(read_only === undefined ? {} : { readonly: read_only }),
});

const containerView = ({ probe, ...rest }: ContainerSpec) => {
  const mounts = rest["volume_mounts"] as readonly Mount[] | undefined;
  return {
    ...rest,
    ...(mounts === undefined ? {} : { volume_mounts: mounts.map(mountView) }),
    ...(probe === undefined ? {} : { probe: probeView(probe) }),
  };
};

const networkView = ({
  allow_internet_access: internet,
  allow_out: allowOut,
  deny_out: denyOut,
}: NonNullable<SandboxRequest["cube_network_config"]>) => ({
  ...(internet === undefined ? {} : { allowInternetAccess: internet }),
  ...(allowOut === undefined ? {} : { allowOut }),
  ...(denyOut === undefined ? {} : { denyOut }),
});

export function requestView(request: SandboxRequest) {
  const {
    request_id,
    volumes = [],
    containers = [],
    cube_network_config: network,
    ...rest
  } = request;
  return {
    requestID: request_id ?? "",
    ...rest,
    volumes: volumes.map(({ name, empty_dir, ...more }) => ({
      name,
      ...more,
      ...(empty_dir === undefined ? {} : { volume_source: { empty_dir } }),
    })),
    containers: containers.flatMap((container) =>
      container === null ? [] : [containerView(container)],
    ),
    ...(network === undefined ? {} : { cube_network_config: networkView(network) }),
  };
}

const variable = (line: string) => {
  const at = line.indexOf("=");
  return { key: line.slice(0, at), value: line.slice(at + 1) };
};

/** The request that a node's driver would carry out, as one for a host. */
export function hostRequestView({ merged_request: merged, host_request: host }: RenderedRequest) {
  const { containers, ...rest } = requestView(merged);
  const [first] = containers;
  const { command, args, working_dir, env, cpu_millis, memory_mib, exposed_ports } = host;
  const own = {
    command,
    args,
    working_dir,
    envs: env.map(variable),
    resources: { cpu: `${cpu_millis}m`, mem: `${memory_mib}Mi` },
  };
  return { ...rest, exposed_ports, containers: [{ ...first, ...own }] };
}

const NAMES: readonly (readonly [RegExp, string])[] = [
  [/\ballow_out\b/g, "allowOut"],
  [/\bdeny_out\b/g, "denyOut"],
  [/\ballow_internet_access\b/g, "allowInternetAccess"],
  [/\.mount_path\b/g, ".container_path"],
  [/\.probe\.(port|path)\b/g, ".probe.probe_handler.http_get.$1"],
  [/(^|; )display_name\b/g, "$1alias"],
];

/** Rewrites the field names in an error's text to CubeMaster's spelling. */
export const withCubeFieldNames = (text: string): string =>
  NAMES.reduce((done, [name, cubeName]) => done.replaceAll(name, cubeName), text);
