/**
 * Validates manifests, indexes and image configs in the OCI and Docker schema 2 formats. Errors are
 * AppErrors `image_refused` with `meta.reason`.
 */
import { z } from "zod";
import {
  type ImageExtras,
  dockerHealthCheckSchema,
  fromDockerHealthCheck,
  healthCheckSchema,
  withoutUndefined,
} from "../../domain/index.ts";
import type { ImageConfig, LayerDescriptor, Platform } from "../../domain/index.ts";
import { isDigest } from "../../formats/oci/digest.ts";
import { SOURCE_LIMITS } from "../../formats/oci/limits.ts";
import { isForPlatform, platformMissing, platformText } from "./platform.ts";
import { refused } from "../../formats/oci/refusals.ts";

export const INDEX_TYPE = "application/vnd.oci.image.index.v1+json";
const INDEX_TYPES = [INDEX_TYPE, "application/vnd.docker.distribution.manifest.list.v2+json"];
const MANIFEST_TYPES = [
  "application/vnd.oci.image.manifest.v1+json",
  "application/vnd.docker.distribution.manifest.v2+json",
];
const SCHEMA1_TYPES = [
  "application/vnd.docker.distribution.manifest.v1+json",
  "application/vnd.docker.distribution.manifest.v1+prettyjws",
];
const CONFIG_TYPES = [
  "application/vnd.oci.image.config.v1+json",
  "application/vnd.docker.container.image.v1+json",
  // Docker 1.10 and old registries wrote these. Docker accepts them to this day.
  "application/octet-stream",
  "application/json",
  "text/html",
  "",
];
const COMPRESSIONS: readonly (readonly [RegExp, LayerDescriptor["compression"]])[] = [
  [/[.+](?:x-)?gzip$/, "gzip"],
  [/[.+]zstd$/, "zstd"],
  [/[.+]xz$/, "xz"],
  [/[.+]bzip2$/, "bzip2"],
];

export const ACCEPTED_MANIFESTS = [...INDEX_TYPES, ...MANIFEST_TYPES].join(", ");

const digestSchema = z.string().refine(isDigest);
/** Go writes an absent text, list or table as null in some places and leaves it out in others. */
const text = z
  .string()
  .nullish()
  .transform((value) => value ?? "");
const texts = z
  .record(z.string(), text)
  .nullish()
  .transform((value) => value ?? undefined);
export const descriptorSchema = z.object({
  mediaType: text.refine((type) => type.length <= 256),
  digest: digestSchema,
  size: z.number().int().min(0).max(Number.MAX_SAFE_INTEGER),
  platform: z
    .object({ os: text, architecture: text, variant: text })
    .nullish()
    .transform((platform) => platform ?? undefined),
  annotations: texts,
});
const indexSchema = z.object({ manifests: z.array(descriptorSchema).max(10_000) });
const manifestSchema = z.object({
  config: descriptorSchema,
  layers: z
    .array(descriptorSchema)
    .nullish()
    .transform((layers) => layers ?? []),
});
const strings = z.array(z.string()).nullish();
/** Docker also accepts a single text. */
const command = z.union([strings, z.string().transform((word) => [word])]);
const configSchema = z.object({
  architecture: z.string().nullish(),
  os: z.string().nullish(),
  config: z
    .object({
      Entrypoint: command,
      Cmd: command,
      Env: strings,
      WorkingDir: z.string().nullish(),
      User: z.string().nullish(),
      ExposedPorts: z.record(z.string(), z.unknown()).nullish(),
      Labels: texts,
      // An image runs without these, so an invalid value must not refuse the image.
      Healthcheck: dockerHealthCheckSchema.nullish().catch(undefined),
      StopSignal: z.string().max(32).nullish().catch(undefined),
      Volumes: z.record(z.string(), z.unknown()).nullish().catch(undefined),
      Shell: command.catch(undefined),
      OnBuild: strings.catch(undefined),
    })
    .nullish(),
  rootfs: z.object({
    type: z.literal("layers").nullish(),
    diff_ids: z.array(digestSchema).nullish(),
  }),
});

export type Descriptor = z.output<typeof descriptorSchema>;
export interface Manifest {
  readonly kind: "manifest";
  readonly config: Descriptor;
  readonly layers: readonly Descriptor[];
}
export interface Index {
  readonly kind: "index";
  readonly manifests: readonly Descriptor[];
}

/** @throws AppError image_refused reason `invalid_json` | `invalid_digest` | `invalid_<what>` */
export function parseDocument<T>(schema: z.ZodType<T>, value: unknown, what: string): T {
  const result = schema.safeParse(value);
  if (result.success) return result.data;
  const path = (result.error.issues[0]?.path ?? []).map(String);
  const isDigestIssue = path.includes("digest") || path.includes("diff_ids");
  throw refused(
    isDigestIssue ? "invalid_digest" : `invalid_${what}`,
    `the image's ${what} is malformed at /${path.join("/")}`,
  );
}

/** @throws AppError image_refused reason `invalid_json` */
export function parseJson(bytes: Uint8Array, what: string): unknown {
  try {
    return JSON.parse(new TextDecoder("utf-8", { fatal: true }).decode(bytes)) as unknown;
  } catch (cause) {
    throw refused("invalid_json", `the image's ${what} is not JSON`, cause);
  }
}

const headSchema = z.object({
  schemaVersion: z.number().optional(),
  mediaType: z.string().optional(),
  manifests: z.unknown().optional(),
  layers: z.unknown().optional(),
  config: z.unknown().optional(),
  fsLayers: z.unknown().optional(),
});

/**
 * @param contentType media type from the server or the descriptor; the document's own media type
 * has priority. A document that is valid as index and as image is refused (CVE-2021-41190).
 */
export function parseManifest(bytes: Uint8Array, contentType: string): Manifest | Index {
  const value = parseJson(bytes, "manifest");
  const head = parseDocument(headSchema, value, "manifest");
  const declared = (head.mediaType ?? contentType.split(";")[0] ?? "").trim().toLowerCase();
  if (head.schemaVersion === 1 || head.fsLayers !== undefined || SCHEMA1_TYPES.includes(declared)) {
    throw refused(
      "schema1",
      "docker manifests of schema 1 are not supported; push the image again",
    );
  }
  const looksLikeIndex = (head.manifests ?? undefined) !== undefined;
  const looksLikeManifest = (head.layers ?? head.config ?? undefined) !== undefined;
  const declaredOther = looksLikeIndex ? MANIFEST_TYPES : INDEX_TYPES;
  if ((looksLikeIndex && looksLikeManifest) || declaredOther.includes(declared)) {
    throw refused("ambiguous_manifest", "the manifest can be read as an index and as an image");
  }
  if (looksLikeIndex) return { kind: "index", ...parseDocument(indexSchema, value, "index") };
  const manifest = parseDocument(manifestSchema, value, "manifest");
  if (!CONFIG_TYPES.includes(manifest.config.mediaType)) {
    throw refused(
      "not_an_image",
      `the manifest does not describe an image: ${manifest.config.mediaType}`,
    );
  }
  return { kind: "manifest", ...manifest };
}

/** Reads the type as a hint, because the layer's own bytes decide. */
function layerCompression(mediaType: string): LayerDescriptor["compression"] {
  if (mediaType.endsWith("+encrypted")) {
    throw refused("encrypted_layer", `encrypted layers are not supported: ${mediaType}`);
  }
  if (mediaType !== "" && !/\btar\b|gtar|gzip|octet-stream/.test(mediaType)) {
    throw refused(
      "unsupported_layer_type",
      `the layer's media type is not supported: ${mediaType}`,
    );
  }
  return COMPRESSIONS.find(([type]) => type.test(mediaType))?.[1] ?? "none";
}

/** Such layers may be left out of an image, and be fetched from their publisher. */
export const isForeign = (mediaType: string): boolean =>
  /nondistributable|\.foreign\./.test(mediaType);

/**
 * Combines the manifest's layers with the digests of their uncompressed content from the config.
 */
export function joinLayers(
  layers: readonly Pick<Descriptor, "mediaType" | "digest" | "size">[],
  diffIds: readonly string[],
): readonly LayerDescriptor[] {
  if (layers.length > SOURCE_LIMITS.layers) {
    throw refused("too_many_layers", `the image has more than ${SOURCE_LIMITS.layers} layers`);
  }
  const compressions = layers.map((layer) => layerCompression(layer.mediaType));
  if (layers.length !== diffIds.length) {
    throw refused(
      "diff_ids_mismatch",
      `the image has ${layers.length} layers and ${diffIds.length} diff ids`,
    );
  }
  return layers.map((layer, index) => ({
    digest: layer.digest,
    sizeBytes: layer.size,
    mediaType: layer.mediaType,
    compression: compressions[index] ?? "none",
    diffId: diffIds[index] ?? "",
  }));
}

/**
 * Parses the image's config and checks its platform. Some builders leave architecture or system
 * blank, which matches any platform.
 * @throws AppError image_platform_missing, image_refused
 */
export function parseConfig(
  bytes: Uint8Array,
  platform: Platform,
): { config: ImageConfig; diffIds: readonly string[] } {
  const value = parseDocument(configSchema, parseJson(bytes, "config"), "config");
  const architecture = value.architecture ?? "";
  const os = value.os ?? "";
  if (!isForPlatform({ os, architecture }, platform)) {
    throw platformMissing(platform, [platformText({ os, architecture })]);
  }
  const run = value.config ?? undefined;
  const config: ImageConfig = {
    architecture: platform.architecture,
    os: platform.os,
    entrypoint: run?.Entrypoint ?? [],
    cmd: run?.Cmd ?? [],
    env: run?.Env ?? [],
    working_dir: run?.WorkingDir ?? "",
    user: run?.User ?? "",
    exposed_ports: Object.keys(run?.ExposedPorts ?? {}).sort(),
    labels: run?.Labels ?? {},
    ...readExtras(run ?? {}),
  };
  return { config, diffIds: value.rootfs.diff_ids ?? [] };
}

function readExtras(
  run: Partial<NonNullable<z.output<typeof configSchema>["config"]>>,
): ImageExtras {
  const unlessEmpty = (list: string[] | null | undefined) => (list?.length ? list : undefined);
  const shell = unlessEmpty(run.Shell);
  return withoutUndefined({
    health_check: healthCheckSchema.safeParse(fromDockerHealthCheck(run.Healthcheck, { shell }))
      .data,
    stop_signal: run.StopSignal || undefined,
    volumes: unlessEmpty(Object.keys(run.Volumes ?? {}).sort()),
    shell,
    on_build: unlessEmpty(run.OnBuild),
  });
}
