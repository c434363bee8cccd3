/** Reads requests for templates and sandboxes, and converts them to the form of `/v1`. */
import { ANNOTATIONS, invalidField } from "../../../domain/index.ts";
import { each, fields, isFields, notOffered, type Convert, type Fields } from "./fields.ts";

/** A sandbox of CubeAPI has public ports unless its own request says otherwise. */
const onlyPublic: Convert = (value, pointer) => {
  if (value !== false) return undefined;
  throw invalidField(pointer, "is not supported in templates: give it to each sandbox");
};

const network = fields(
  {
    allowInternetAccess: "allow_internet_access",
    allowOut: "allow_out",
    denyOut: "deny_out",
    allowPublicTraffic: ["public", onlyPublic],
    maskRequestHost: false,
    rules: ["rules", notOffered("is not supported in templates: give each sandbox its rules")],
  },
  "strict",
);
const misplaced: Convert = (_value, pointer) => {
  throw invalidField(pointer, "belongs into cube_network_config");
};
const NETWORK = {
  allowInternetAccess: ["", misplaced],
  allowOut: ["", misplaced],
  denyOut: ["", misplaced],
  cube_network_config: ["cube_network_config", network],
  cubevs_context: ["cube_network_config", network],
} as const;

/** @throws AppError invalid_request for an object or a list, which may have no text at all */
function toScalarText(value: unknown, pointer: string): string {
  if (typeof value === "string" || typeof value === "number") return String(value);
  throw invalidField(pointer, "must hold a text or a number");
}

const onlyHttp: Convert = (value, pointer) => {
  if (toScalarText(value, pointer).toLowerCase() !== "http")
    throw invalidField(pointer, "must be http");
  return undefined;
};
const noProbe = notOffered("is not supported: give http_get, or a port alone");
const probeFields = fields({
  probe_handler: [
    "handler",
    fields({
      http_get: [
        "http",
        fields({ path: "path", port: "port", host: false, scheme: ["scheme", onlyHttp] }),
      ],
      tcp_socket: ["http", fields({ port: "port", host: false })],
      exec: ["exec", noProbe],
      grpc: ["grpc", noProbe],
    }),
  ],
  port: "port",
  path: "path",
  timeout_ms: "timeout_ms",
  period_ms: "period_ms",
  success_threshold: "success_threshold",
  failure_threshold: "failure_threshold",
});

/** Clients send a probe without a port for none. */
const probe: Convert = (value, pointer, ignored) => {
  const read = probeFields(value, pointer, ignored);
  if (!isFields(read)) return read;
  const { handler, ...times } = read;
  const { http } = (handler ?? {}) as { http?: Fields };
  const whole = { ...times, ...http };
  return "port" in whole || "path" in whole ? whole : undefined;
};

const noMount = notOffered("is not supported: sandboxes have volumes instead");
const mounts = each(
  fields({
    name: "name",
    container_path: "mount_path",
    mount_path: "mount_path",
    readonly: "read_only",
    host_path: ["host_path", noMount],
  }),
);

/** Some clients wrap numbers, so that 0 differs from none. */
const unwrapped = (value: unknown): unknown => (isFields(value) ? value["value"] : value) ?? "";

/** 0 is a user, too. */
const security: Convert = (value, pointer) => {
  if (!isFields(value)) return value;
  const { run_as_user, run_as_username: name, run_as_group, ...rest } = value;
  const user = (name ?? "") === "" ? unwrapped(run_as_user) : name;
  const group = unwrapped(run_as_group);
  if (user === "") return rest;
  return {
    ...rest,
    user: group === "" ? user : `${toScalarText(user, pointer)}:${toScalarText(group, pointer)}`,
  };
};

const limits: Convert = (value, pointer, ignored) => {
  const read = fields({ no_file: "no_file" }, "strict")(value, pointer, ignored);
  return isFields(read) && Object.keys(read).length === 0 ? undefined : read;
};

const CONTAINER = {
  command: "command",
  args: "args",
  working_dir: "working_dir",
  envs: "envs",
  annotations: "annotations",
  dns_config: [
    "dns_config",
    fields({ servers: "servers", searches: "searches", options: "options" }),
  ],
  resources: ["resources", fields({ cpu: "cpu", mem: "mem", limit: "limit" }, "refused")],
  security_context: ["security_context", security],
  r_limit: ["r_limit", limits],
  probe: ["probe", probe],
  volume_mounts: ["volume_mounts", mounts],
} as const;

export const fromImageFields = fields({
  requestID: "request_id",
  source_image_ref: "source_image_ref",
  template_id: "template_id",
  registry_username: "registry_username",
  registry_password: "registry_password",
  instance_type: "instance_type",
  network_type: "network_type",
  ...NETWORK,
  writable_layer_size: "writable_layer_size",
  exposed_ports: "exposed_ports",
  distribution_scope: "distribution_scope",
  wait: "wait",
  labels: "labels",
  with_cube_ca: "with_cube_ca",
  enable_ivshmem: "enable_ivshmem",
  alias: "display_name",
  name: "display_name",
  display_name: "display_name",
  container_overrides: ["container_overrides", fields(CONTAINER)],
});

/** Anything but an empty folder would be missing in the sandbox. */
const volume = fields(
  { name: "name", volume_source: ["source", fields({ empty_dir: "empty_dir" }, "refused")] },
  "kept",
);
const volumes = each((value, pointer, ignored) => {
  const read = volume(value, pointer, ignored);
  if (!isFields(read)) return read;
  const { source, ...rest } = read;
  return { ...rest, ...(source as Fields | undefined) };
});

const sandboxFields = fields(
  {
    requestID: "request_id",
    template_id: "template_id",
    annotations: "annotations",
    instance_type: "instance_type",
    network_type: "network_type",
    ...NETWORK,
    distribution_scope: "distribution_scope",
    labels: "labels",
    namespace: "namespace",
    runtime_handler: "runtime_handler",
    exposed_ports: "exposed_ports",
    alias: "display_name",
    display_name: "display_name",
    // These are about one sandbox, or one call.
    timeout: false,
    snapshot_dir: false,
    ins_id: false,
    ins_ip: false,
    auto_pause: false,
    auto_resume: false,
    sync: false,
    wait: false,
    volumes: ["volumes", volumes],
    containers: ["containers", each(fields(CONTAINER, "kept"))],
  },
  "kept",
);

/** Reads a request for a sandbox, whose ports are in an annotation here. */
export const sandboxRequestFields: Convert = (value, pointer, ignored) => {
  const read = sandboxFields(value, pointer, ignored);
  if (!isFields(read)) return read;
  const { exposed_ports: ports, ...rest } = read;
  if (!Array.isArray(ports) || ports.length === 0) return rest;
  const annotations = {
    [ANNOTATIONS.exposedPorts]: ports
      .map((port) => toScalarText(port, `${pointer}/exposed_ports`))
      .join(":"),
    ...(rest["annotations"] ?? {}),
  };
  return { ...rest, annotations };
};
