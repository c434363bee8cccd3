/**
 * Converts a create request that CubeSandbox has stored with a template to this project's form.
 * What has no counterpart is named in the notes.
 */
import { z } from "zod";
import {
  DEFAULT_RESOURCES,
  MAX_PROBE_TIMEOUT_MS,
  PROBE_DEFAULTS,
  ANNOTATIONS,
  parseSizeBytes,
  type ContainerSpec,
  type CreateFromImageRequest,
  type SandboxRequest,
} from "../../domain/index.ts";

const text = z.string().nullish();
const number = z.number().nullish();
const texts = z.array(z.string()).nullish();
const textMap = z.record(z.string(), z.string()).nullish();
/** Numbers that may be 0 are wrapped in an object by CubeSandbox. */
const boxed = z
  .union([z.number(), z.looseObject({ value: number }).transform(({ value }) => value ?? 0)])
  .nullish();
const port = z.looseObject({ port: number, path: text }).nullish();

const networkSchema = z.looseObject({
  allowInternetAccess: z.boolean().nullish(),
  allowOut: texts,
  denyOut: texts,
  rules: z.array(z.unknown()).nullish(),
  maskRequestHost: text,
});

const containerSchema = z.looseObject({
  name: text,
  image: z.looseObject({ annotations: textMap }).nullish(),
  command: texts,
  args: texts,
  working_dir: text,
  envs: z.array(z.looseObject({ key: text, value: text }).nullish()).nullish(),
  volume_mounts: z.array(z.looseObject({ name: text })).nullish(),
  r_limit: z.looseObject({ no_file: number }).nullish(),
  resources: z.looseObject({ cpu: text, mem: text }).nullish(),
  security_context: z
    .looseObject({
      run_as_user: boxed,
      run_as_group: boxed,
      run_as_username: text,
    })
    .nullish(),
  probe: z
    .looseObject({
      probe_handler: z.looseObject({ http_get: port, tcp_socket: port }).nullish(),
      timeout_ms: number,
      timeout_seconds: number,
      period_ms: number,
      success_threshold: number,
      failure_threshold: number,
    })
    .nullish(),
  dns_config: z.looseObject({ servers: texts, searches: texts, options: texts }).nullish(),
});
type OldContainer = z.infer<typeof containerSchema>;

const requestSchema = z.looseObject({
  instance_type: text,
  network_type: text,
  runtime_handler: text,
  namespace: text,
  annotations: textMap,
  labels: textMap,
  volumes: z
    .array(
      z.looseObject({
        name: text,
        volume_source: z
          .looseObject({ empty_dir: z.looseObject({ size_limit: text }).nullish() })
          .nullish(),
      }),
    )
    .nullish(),
  containers: z.array(containerSchema.nullish()).nullish(),
  cube_network_config: networkSchema.nullish(),
  /** The name of `cube_network_config` in early releases. */
  cubevs_context: networkSchema.nullish(),
});
export type OldRequest = z.infer<typeof requestSchema>;

/** The root filesystem as the request names it; blank and 0 where it doesn't. */
export interface NamedArtifact {
  readonly id: string;
  readonly token: string;
  readonly sha256: string;
  readonly sizeBytes: number;
  readonly writableLayerSize: string;
}

const ARTIFACT = "cube.master.rootfs.artifact.";
const ROOT_VOLUME = "cube_rootfs_rw";
/** Annotations about CubeSandbox's copy of the file, and about single calls. */
const NOT_KEPT = /^cube\.master\.(rootfs\.artifact\.|rootfs\.job_id$|runtime\.|appsnapshot\.)/;
const WITHOUT_COUNTERPART = [
  ...["hooks", "prestop", "poststop", "sysctls", "syscalls", "host_aliases"],
] as const;

/** Returns undefined if the stored request has another form. */
export const readOldRequest = (value: unknown): OldRequest | undefined =>
  requestSchema.safeParse(value).data;

const firstContainer = ({ containers }: OldRequest): OldContainer =>
  containers?.find((container) => container !== null && container !== undefined) ?? {};

export function readArtifact(request: OldRequest): NamedArtifact {
  const found = { ...request.annotations, ...firstContainer(request).image?.annotations };
  const volume = request.volumes?.find(({ name }) => name === ROOT_VOLUME);
  const size = Number(found[`${ARTIFACT}size_bytes`] ?? 0);
  return {
    id: found[`${ARTIFACT}id`] ?? "",
    token: found[`${ARTIFACT}token`] ?? "",
    sha256: (found[`${ARTIFACT}sha256`] ?? "").trim().toLowerCase(),
    sizeBytes: Number.isSafeInteger(size) && size > 0 ? size : 0,
    writableLayerSize:
      found[ANNOTATIONS.writableLayerSize] ?? volume?.volume_source?.empty_dir?.size_limit ?? "",
  };
}

const filled = <T extends object>(value: T): { [K in keyof T]: NonNullable<T[K]> } =>
  Object.fromEntries(
    Object.entries(value).filter(
      ([, field]) => field !== undefined && field !== null && field !== "",
    ),
  ) as { [K in keyof T]: NonNullable<T[K]> };

const within = (value: number | null | undefined, usual: number, min: number, max: number) =>
  Math.min(max, Math.max(min, Math.round(value || usual)));

function toProbe({ probe }: OldContainer): Pick<ContainerSpec, "probe"> {
  const { http_get, tcp_socket } = probe?.probe_handler ?? {};
  const handler = http_get ?? tcp_socket;
  if (!probe || !handler?.port) return {};
  const path = http_get?.path ?? "";
  const limit = probe.timeout_ms || (probe.timeout_seconds ?? 0) * 1_000;
  return {
    probe: {
      port: handler.port,
      ...(path === "" ? {} : { path: path.startsWith("/") ? path : `/${path}` }),
      timeout_ms: within(limit, PROBE_DEFAULTS.timeout_ms, 100, MAX_PROBE_TIMEOUT_MS),
      period_ms: within(probe.period_ms, PROBE_DEFAULTS.period_ms, 10, 60_000),
      success_threshold: within(probe.success_threshold, PROBE_DEFAULTS.success_threshold, 1, 100),
      failure_threshold: within(
        probe.failure_threshold,
        PROBE_DEFAULTS.failure_threshold,
        1,
        10_000,
      ),
    },
  };
}

/** CubeSandbox ran processes as root unless the request named a user, whatever the image said. */
function containerUser({ security_context: context }: OldContainer): string {
  const user = context?.run_as_username || String(context?.run_as_user ?? 0);
  const group = context?.run_as_group;
  return group === undefined || group === null ? user : `${user}:${group}`;
}

const openFilesLimit = (container: OldContainer): number => container.r_limit?.no_file || 1_000_000;

/** Returns what a container runs, in the form that both kinds of request share. */
function toProcess(container: OldContainer) {
  const { resources, dns_config, working_dir } = container;
  return {
    command: container.command ?? [],
    args: container.args ?? [],
    envs: (container.envs ?? []).flatMap((variable) =>
      variable?.key ? [{ key: variable.key, value: variable.value ?? "" }] : [],
    ),
    ...(working_dir ? { working_dir } : {}),
    resources: {
      cpu: resources?.cpu || DEFAULT_RESOURCES.cpu,
      mem: resources?.mem || DEFAULT_RESOURCES.mem,
    },
    r_limit: { no_file: openFilesLimit(container) },
    ...(dns_config ? { dns_config: filled(dns_config) } : {}),
    ...toProbe(container),
  };
}

function toNetworkConfig(request: OldRequest): Pick<SandboxRequest, "cube_network_config"> {
  const config = request.cube_network_config ?? request.cubevs_context;
  if (!config) return {};
  const { allowInternetAccess, allowOut, denyOut } = config;
  // At CubeSandbox a lone allow list denies nothing, and the template must stay as it was.
  const isLone = Array.isArray(allowOut) && (denyOut?.length ?? 0) === 0;
  return {
    cube_network_config: filled({
      allow_internet_access: allowInternetAccess ?? (isLone || undefined),
      allow_out: allowOut,
      deny_out: denyOut,
    }),
  };
}

const isFilled = (value: unknown): boolean =>
  typeof value === "object" && value !== null && Object.keys(value).length > 0;

/** Lists the template's settings that the import drops. */
export function notesOn(request: OldRequest): string[] {
  const container = firstContainer(request);
  const network = request.cube_network_config ?? request.cubevs_context;
  const volumes = (request.volumes ?? []).flatMap(({ name }) =>
    name && name !== ROOT_VOLUME ? [`the volume ${name}`] : [],
  );
  const left = [
    ...volumes,
    ...WITHOUT_COUNTERPART.filter((name) => isFilled(container[name])),
    ...(network?.rules?.length ? ["rules for single HTTP requests"] : []),
    ...(network?.["allowPublicTraffic"] === false ? ["allowPublicTraffic"] : []),
    ...(network?.maskRequestHost ? ["maskRequestHost"] : []),
    ...((request.containers ?? []).length > 1 ? ["all containers but the first"] : []),
  ];
  return left.length === 0 ? [] : [`left out: ${left.join(", ")}`];
}

export interface OwnArtifact {
  readonly id: string;
  readonly digest: string;
  readonly fingerprint: string;
  readonly sizeBytes: number;
}

/** Gives the request for sandboxes of the template, on its root filesystem here. */
export function toSandboxRequest(
  old: OldRequest,
  templateId: string,
  artifact: OwnArtifact,
): SandboxRequest {
  const container = firstContainer(old);
  const { writableLayerSize } = readArtifact(old);
  const about = {
    [ANNOTATIONS.artifactId]: artifact.id,
    [ANNOTATIONS.artifactDigest]: artifact.digest,
    [ANNOTATIONS.artifactSize]: String(artifact.sizeBytes),
    [ANNOTATIONS.writableLayerSize]: writableLayerSize,
    [ANNOTATIONS.fingerprint]: artifact.fingerprint,
  };
  const kept = Object.entries(old.annotations ?? {}).filter(([key]) => !NOT_KEPT.test(key));
  return {
    ...filled({
      template_id: templateId,
      instance_type: old.instance_type,
      network_type: old.network_type,
      runtime_handler: old.runtime_handler,
      namespace: old.namespace,
    }),
    annotations: { ...Object.fromEntries(kept), [ANNOTATIONS.fingerprint]: artifact.fingerprint },
    labels: old.labels ?? {},
    volumes: [{ name: ROOT_VOLUME, empty_dir: { size_limit: writableLayerSize } }],
    containers: [
      {
        name: container.name || "cubebox-name-0",
        image: { image: artifact.id, storage_media: "ext4", annotations: about },
        ...toProcess(container),
        security_context: {
          user: containerUser(container),
          privileged: true,
          readonly_rootfs: false,
        },
        volume_mounts: [{ name: ROOT_VOLUME, mount_path: "/" }],
      },
    ],
    ...toNetworkConfig(old),
  };
}

/** Gives the request that builds the template again from its image. */
export function toImageRequest(
  old: OldRequest,
  image: { readonly reference: string; readonly digest: string },
  writableLayerSize: string,
): CreateFromImageRequest {
  const container = firstContainer(old);
  const ports = (old.annotations?.[ANNOTATIONS.exposedPorts] ?? "").split(":").map(Number);
  // Only a digest with the image's name is that of a manifest, which a registry knows.
  const [, digest = ""] = /.@(sha256:[0-9a-f]{64})$/.exec(image.digest) ?? [];
  const isPinned = digest === "" || image.reference.includes("@");
  return {
    source_image_ref: isPinned ? image.reference : `${image.reference}@${digest}`,
    writable_layer_size:
      parseSizeBytes(writableLayerSize) === undefined ? "1Gi" : writableLayerSize,
    ...filled({ instance_type: old.instance_type, network_type: old.network_type }),
    exposed_ports: ports.filter((port) => Number.isInteger(port) && port > 0),
    container_overrides: {
      ...toProcess(container),
      security_context: { user: containerUser(container) },
    },
    labels: old.labels ?? {},
    ...toNetworkConfig(old),
  };
}
