/**
 * The create request of a template's sandboxes, generated from the image's configuration and the
 * client's request, and the guest that it describes.
 */
import { architectureField } from "../base/architectures.ts";
import { toGuestEgress } from "../guest/egress/guest-trust.ts";
import { parseSizeBytes, sizeInGib } from "../records/artifact.ts";
import { toGuestNetwork } from "../guest/egress/network-rules.ts";
import {
  DEFAULT_GUEST_SIZE,
  DEFAULT_RESOURCES,
  parseCpuMillis,
  parseMemoryMib,
} from "./resource-text.ts";
import type { ImageConfig } from "../image/image-ports.ts";
import type { GuestSpec } from "../guest/driver/runtime-driver.ts";
import type {
  ContainerSpec,
  CreateFromImageRequest,
  SandboxRequest,
} from "../records/request-schema.ts";
import { DEFAULT_TEMPLATE_VERSION } from "../records/template.ts";

const KEY = {
  create: "cube.master.appsnapshot.create",
  templateId: "cube.master.appsnapshot.template.id",
  snapshotVersion: "cube.master.appsnapshot.version",
  templateVersion: "cube.master.appsnapshot.template.version",
  artifactId: "cube.master.rootfs.artifact.id",
  artifactDigest: "cube.master.rootfs.artifact.digest",
  artifactSize: "cube.master.rootfs.artifact.size_bytes",
  writableLayerSize: "cube.master.rootfs.writable_layer_size",
  fingerprint: "cube.master.template.spec_fingerprint",
  systemDiskSize: "cube.master.system_disk_size",
  injectEnvd: "cube.master.inject_envd",
  ivshmem: "cube.master.enable_ivshmem",
  exposedPorts: "com.exposed_ports",
  envdVersion: "cube.master.components.envd.version",
  withCubeCa: "templatecenter.with_cube_ca",
} as const;
export const ANNOTATIONS = KEY;

export interface CreateRequestInput {
  readonly templateId: string;
  readonly artifactId: string;
  readonly fingerprint: string;
  readonly artifactDigest: string;
  readonly artifactSizeBytes: number;
  readonly image: ImageConfig;
  readonly request: CreateFromImageRequest;
}

/** Reports whether the template was made with `with_cube_ca: false`. */
export const declinesNodeCa = (request: SandboxRequest): boolean =>
  request.annotations?.[KEY.withCubeCa] === "false";

export const sortedEnv = (env: readonly string[]): { key: string; value: string }[] =>
  env
    .map((line) => {
      const at = line.indexOf("=");
      return at < 0
        ? { key: line, value: "" }
        : { key: line.slice(0, at), value: line.slice(at + 1) };
    })
    .filter(({ key }) => key !== "")
    .sort((a, b) => (a.key < b.key ? -1 : a.key > b.key ? 1 : 0));

function buildAnnotations(input: CreateRequestInput): Record<string, string> {
  const { request } = input;
  const ports = request.exposed_ports ?? [];
  return {
    [KEY.templateId]: input.templateId,
    [KEY.create]: "true",
    [KEY.snapshotVersion]: DEFAULT_TEMPLATE_VERSION,
    [KEY.templateVersion]: DEFAULT_TEMPLATE_VERSION,
    [KEY.artifactId]: input.artifactId,
    [KEY.writableLayerSize]: request.writable_layer_size,
    [KEY.fingerprint]: input.fingerprint,
    [KEY.systemDiskSize]: String(sizeInGib(parseSizeBytes(request.writable_layer_size) ?? 0)),
    ...(ports.length > 0 ? { [KEY.exposedPorts]: ports.join(":") } : {}),
    ...(request.enable_ivshmem === true ? { [KEY.ivshmem]: "true" } : {}),
    ...(request.with_cube_ca === false ? { [KEY.withCubeCa]: "false" } : {}),
    ...(request.container_overrides?.annotations ?? {}),
  };
}

function buildContainer(input: CreateRequestInput): ContainerSpec {
  const { request, image } = input;
  const overrides = request.container_overrides ?? {};
  const { resources } = overrides;
  return {
    name: "cubebox-name-0",
    image: {
      image: input.artifactId,
      storage_media: "ext4",
      annotations: {
        [KEY.artifactId]: input.artifactId,
        [KEY.artifactDigest]: input.artifactDigest,
        [KEY.artifactSize]: String(input.artifactSizeBytes),
        [KEY.writableLayerSize]: request.writable_layer_size,
        [KEY.fingerprint]: input.fingerprint,
      },
    },
    command: overrides.command ?? [...image.entrypoint],
    // As in container engines, the image's arguments belong to its own command.
    args: overrides.args ?? (overrides.command === undefined ? [...image.cmd] : []),
    envs: overrides.envs ?? sortedEnv(image.env),
    working_dir: overrides.working_dir ?? image.working_dir,
    resources: {
      cpu: resources?.cpu ?? DEFAULT_RESOURCES.cpu,
      mem: resources?.mem ?? DEFAULT_RESOURCES.mem,
      ...(resources?.limit === undefined ? {} : { limit: resources.limit }),
    },
    security_context: {
      user: image.user,
      ...overrides.security_context,
      privileged: true,
      readonly_rootfs: false,
    },
    volume_mounts: [
      { name: "cube_rootfs_rw", mount_path: "/" },
      ...(overrides.volume_mounts ?? []),
    ],
    r_limit: { no_file: overrides.r_limit?.no_file ?? 1_000_000 },
    ...(overrides.dns_config === undefined ? {} : { dns_config: overrides.dns_config }),
    ...(overrides.probe === undefined ? {} : { probe: overrides.probe }),
    ...(image.start === undefined ? {} : { start: { ...image.start } }),
  };
}

/** Generates the create request for a template's sandboxes. */
export function generateCreateRequest(input: CreateRequestInput): SandboxRequest {
  const { request } = input;
  const sizeLimit = request.writable_layer_size;
  return {
    template_id: input.templateId,
    ...architectureField(input.image),
    instance_type: request.instance_type ?? "cubebox",
    network_type: request.network_type ?? "tap",
    annotations: buildAnnotations(input),
    labels: request.labels ?? {},
    volumes: [{ name: "cube_rootfs_rw", empty_dir: { size_limit: sizeLimit } }],
    containers: [buildContainer(input)],
    ...(request.cube_network_config === undefined
      ? {}
      : { cube_network_config: request.cube_network_config }),
  };
}

/**
 * Reads the guest to run from the first container of a create request.
 * @param isolate cuts the guest off from the network whatever the request says
 */
export function toGuestSpec(request: SandboxRequest, isolate = false): GuestSpec {
  const container: ContainerSpec = request.containers?.find((found) => found !== null) ?? {};
  const probe = container.probe;
  const env = (container.envs ?? []).map(({ key, value }) => `${key}=${value}`);
  const ports = (request.annotations?.[KEY.exposedPorts] ?? "")
    .split(":")
    .map(Number)
    .filter((port) => Number.isInteger(port) && port > 0);
  return {
    ...architectureField(request),
    command: container.command ?? [],
    args: container.args ?? [],
    env,
    ...(request.egress && toGuestEgress(request.egress, env)),
    workingDir: container.working_dir || "/",
    ...userField(container.security_context?.["user"]),
    cpuMillis: parseCpuMillis(container.resources?.cpu ?? "") ?? DEFAULT_GUEST_SIZE.cpuMillis,
    memoryMib: parseMemoryMib(container.resources?.mem ?? "") ?? DEFAULT_GUEST_SIZE.memoryMib,
    ...(request.limits === undefined ? {} : { limits: request.limits }),
    ...(request.disk_sync === false && { skipsDiskSync: true }),
    ...(request.guest && { options: request.guest }),
    ...(request.guest?.container && { containerFolder: request.main_command?.working_dir }),
    ...toGuestNetwork(request.cube_network_config, isolate, request.inherited_network),
    ...(container.start === undefined ? {} : { start: container.start }),
    exposedPorts: [...new Set([...ports, ...(probe === undefined ? [] : [probe.port])])],
    ...(probe === undefined
      ? {}
      : {
          probe: {
            port: probe.port,
            ...(probe.path === undefined ? {} : { path: probe.path }),
            timeoutMs: probe.timeout_ms,
            periodMs: probe.period_ms,
            successThreshold: probe.success_threshold,
            failureThreshold: probe.failure_threshold,
          },
        }),
  };
}

const userField = (user: unknown): { user?: string } =>
  (typeof user === "string" && user !== "") || typeof user === "number"
    ? { user: String(user) }
    : {};

/** Sets hard limits. Those that are not given stay as the request has them. */
export const withLimits = (
  request: SandboxRequest,
  limits: SandboxRequest["limits"],
): SandboxRequest =>
  limits === undefined ? request : { ...request, limits: { ...request.limits, ...limits } };

/** Adds ports to those that the host forwards. */
export function withPorts(request: SandboxRequest, ports: readonly number[]): SandboxRequest {
  if (ports.length === 0) return request;
  const all = [request.annotations?.[KEY.exposedPorts] ?? [], ports].flat().join(":");
  return { ...request, annotations: { ...request.annotations, [KEY.exposedPorts]: all } };
}

/** Adds variables to the environment; of equal names the last one counts. */
export function withEnvironment(
  request: SandboxRequest,
  env: Readonly<Record<string, string>> = {},
): SandboxRequest {
  const added = Object.entries(env).map(([key, value]) => ({ key, value }));
  if (added.length === 0) return request;
  const [first, ...others] = (request.containers ?? []).filter((container) => container !== null);
  return {
    ...request,
    containers: [{ ...first, envs: [...(first?.envs ?? []), ...added] }, ...others],
  };
}

/**
 * Adds the version of the in-guest agent: the first `x.y.z` in what the READY replicas report, with
 * or without other words. Returns the request unchanged if none reports one.
 * @returns `differing`: the other reported versions, for the log
 */
export function withAgentVersion(
  request: SandboxRequest,
  replicas: Iterable<{ readonly status: string; readonly agent_version?: string | undefined }>,
): { request: SandboxRequest; differing: readonly string[] } {
  const reported = new Set<string>();
  for (const { status, agent_version = "" } of replicas) {
    const version = status === "READY" ? /\d+\.\d+\.\d+/.exec(agent_version)?.[0] : undefined;
    if (version !== undefined) reported.add(version);
  }
  const [first, ...differing] = reported;
  if (first === undefined || request.annotations?.[KEY.envdVersion] === first) {
    return { request, differing };
  }
  const annotations = { ...request.annotations, [KEY.envdVersion]: first };
  return { request: { ...request, annotations }, differing };
}
