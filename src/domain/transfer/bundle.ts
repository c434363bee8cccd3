/**
 * Bundles: a template or snapshot as one file that another cluster can import. Pure functions and
 * schemas for the signed manifest, for the parts of a record that are the same in every cluster,
 * and for comparing a bundle with the local records. docs/reference/bundle.md describes the
 * container format.
 */
import { isInService } from "../records/template.ts";
import { z } from "zod";
import { MAX_SANDBOX_VOLUMES } from "../guest/volumes/volume.ts";
import { AppError } from "../base/errors.ts";
import { toArtifactId, isSafeId } from "../base/ids.ts";
import { shortTextSchema, textSchema } from "../base/schema-fields.ts";
import { transferFileSchema } from "../base/transfer-file.ts";
import { sortKeys } from "../records/artifact.ts";
import { provenanceSchema } from "../records/provenance.ts";
import {
  replicaSchema,
  templateRecordSchema,
  type TemplateRecord,
} from "../records/template-schema.ts";
import { artifactRecordSchema, type ArtifactRecord } from "../records/artifact-schema.ts";
import { isTooDeep, JSON_LEVELS } from "../base/text.ts";

export const BUNDLE_FORMAT = "templatecenter-bundle";
export const BUNDLE_VERSION = 1;
/** Prefix of the signed bytes; the manifest follows. The same key also signs other messages. */
export const BUNDLE_SIGNED_PREFIX = "templatecenter bundle 1\0";
/** Name of the root filesystem among a bundle's files. All other files belong to a snapshot. */
export const ROOTFS_FILE = "rootfs";

/** Real manifests are far smaller: the fields of their request hold at most 4 kB each. */
export const BUNDLE_MANIFEST_BYTES = 1024 * 1024;
/** A file of this size has a chunk manifest of 64 MiB, which is held in memory. */
export const BUNDLE_FILE_BYTES = 128 * 1024 ** 3;
/** Far more than the layers of a guest's memory, disk and volumes. */
export const MAX_LAYERED_FILES = 4_096;
/** Limits parallel imports: each reads, inflates and hashes as fast as it can. */
export const CONCURRENT_IMPORTS = 2;

const digest = z.string().regex(/^sha256:[0-9a-f]{64}$/);
const bytes = z.number().int().nonnegative().max(BUNDLE_FILE_BYTES);

const template = templateRecordSchema.shape;
const templatePart = z.strictObject({
  template_id: template.template_id.regex(/^(tpl|snap)-./).refine(isSafeId),
  instance_type: template.instance_type,
  version: template.version,
  kind: template.kind,
  display_name: template.display_name,
  labels: template.labels,
  origin_sandbox_id: template.origin_sandbox_id,
  origin_node_id: template.origin_node_id,
  parent_id: template.parent_id,
  storage_backend: template.storage_backend,
  rootfs_size_bytes_at_snapshot: template.rootfs_size_bytes_at_snapshot,
  image_info: template.image_info,
  request: template.request,
  created_at: template.created_at,
});
export const portableTemplateSchema = templatePart;
/** The part of a template's record that does not depend on the cluster. */
export type PortableTemplate = z.infer<typeof templatePart>;

const artifact = artifactRecordSchema.shape;
const artifactPart = z.strictObject({
  artifact_id: artifact.artifact_id.refine(isSafeId),
  template_spec_fingerprint: artifact.template_spec_fingerprint.regex(/^[0-9a-f]{64}$/),
  build_key: artifact.build_key,
  source_image_ref: artifact.source_image_ref,
  source_image_digest: artifact.source_image_digest,
  digest,
  ext4_size_bytes: bytes,
  data_bytes: artifact.data_bytes,
  entries: artifact.entries,
  writable_layer_size: artifact.writable_layer_size,
  image_config: artifact.image_config,
  cube_egress_ca_baked: artifact.cube_egress_ca_baked,
  cube_egress_ca_fingerprint: artifact.cube_egress_ca_fingerprint,
  cube_egress_ca_targets_written: artifact.cube_egress_ca_targets_written,
  created_at: artifact.created_at,
});
export type PortableArtifact = z.infer<typeof artifactPart>;

const filePart = z.strictObject({
  name: z.string().regex(/^[a-z][a-z0-9]{0,31}(?:\.[a-z0-9]{1,8})?$/),
  /** Digest of the encoded chunk manifest, as for an artifact. */
  digest,
  size_bytes: bytes,
  /** Bytes of the chunks that are not holes: only these are in the bundle. */
  stored_bytes: bytes,
});
export type BundleFile = z.infer<typeof filePart>;

const replica = replicaSchema.shape;
export const bundleManifestSchema = z.strictObject({
  format: z.literal(BUNDLE_FORMAT),
  version: z.literal(BUNDLE_VERSION),
  kind: z.enum(["template", "snapshot"]),
  created_at: z.string().max(64),
  creator: z.strictObject({
    node_id: shortTextSchema,
    /** Blank when a lone node made the bundle. */
    cluster_id: shortTextSchema,
    /** Peer id of the node's key. It contains the public key. */
    key: z.string().min(1).max(128),
    program: shortTextSchema,
  }),
  template: templatePart,
  artifact: artifactPart,
  /** Versions that the exported replica is bound to. A snapshot's memory depends on them. */
  compat: z.strictObject({
    guest_image_version: replica.guest_image_version,
    agent_version: replica.agent_version,
    kernel_version: replica.kernel_version,
    versions_extra: replica.versions_extra,
  }),
  /** Snapshots only: the driver that made the files, and what it needs to know to load them. */
  snapshot: z
    .strictObject({ driver: shortTextSchema, description: z.record(shortTextSchema, z.number()) })
    .optional(),
  files: z
    .array(filePart)
    .min(1)
    .max(8 + MAX_SANDBOX_VOLUMES),
});
export type BundleManifest = z.infer<typeof bundleManifestSchema>;

/** Describes a snapshot by the layers that it is stored as. Only members and backups get this form. */
export const layeredManifestSchema = bundleManifestSchema.extend({
  files: z
    .array(filePart.extend({ name: transferFileSchema.shape.name }))
    .min(1)
    .max(MAX_LAYERED_FILES),
});

/** Checks the rules that span several fields, which the schema cannot express. */
function findContradiction(manifest: BundleManifest): string | undefined {
  const { kind, template: record, artifact: made, files } = manifest;
  const [rootfs] = files;
  const names = files.map(({ name }) => name);
  if (record.kind !== kind) return "the template record has a different kind";
  if (record.template_id.startsWith("snap-") !== (kind === "snapshot")) {
    return "the id belongs to a different kind";
  }
  if (toArtifactId(made.template_spec_fingerprint) !== made.artifact_id) {
    return "the artifact's id does not match its fingerprint";
  }
  if (rootfs?.name !== ROOTFS_FILE || rootfs.digest !== made.digest) {
    return "the first file is not the artifact";
  }
  if (rootfs.size_bytes !== made.ext4_size_bytes)
    return "the artifact's size does not match its file";
  if (new Set(names).size !== names.length) return "two files have the same name";
  if (files.some(({ size_bytes, stored_bytes }) => stored_bytes > size_bytes)) {
    return "a file holds more than its size";
  }
  if ((manifest.snapshot !== undefined) !== (kind === "snapshot")) {
    return "a snapshot must describe its files, and a template must not";
  }
  if (kind === "template" && files.length > 1) return "a template has only a root filesystem";
  return undefined;
}

export const invalidBundle = (why: string, cause?: unknown): AppError =>
  new AppError("bundle_invalid", `the file is damaged or not a bundle: ${why}`, { cause });

/** @throws AppError bundle_invalid */
export function parseBundleManifest(
  content: Uint8Array,
  { isLayered = false } = {},
): BundleManifest {
  let value: unknown;
  try {
    const text = new TextDecoder("utf-8", { fatal: true }).decode(content);
    if (isTooDeep(text)) throw new Error(`it has more than ${JSON_LEVELS} levels`);
    value = JSON.parse(text);
  } catch (cause) {
    throw invalidBundle("its manifest is not JSON", cause);
  }
  const given = value as { format?: unknown; version?: unknown } | null;
  if (given?.format === BUNDLE_FORMAT && given.version !== BUNDLE_VERSION) {
    const version = JSON.stringify(given.version ?? null).slice(0, 32);
    throw invalidBundle(`it has format version ${version}; this program reads ${BUNDLE_VERSION}`);
  }
  const parsed = (isLayered ? layeredManifestSchema : bundleManifestSchema).safeParse(value);
  if (!parsed.success) {
    const where = parsed.error.issues[0]?.path.join(".") ?? "";
    throw invalidBundle(`its manifest is invalid at ${JSON.stringify(where)}`);
  }
  const contradiction = findContradiction(parsed.data);
  if (contradiction !== undefined)
    throw invalidBundle(`its manifest contradicts itself: ${contradiction}`);
  return parsed.data;
}

const defined = <T extends object>(value: T): T =>
  Object.fromEntries(Object.entries(value).filter(([, member]) => member !== undefined)) as T;

export const portableTemplate = (record: TemplateRecord): PortableTemplate => {
  const {
    request_id: _requested,
    preferred_node_id: _node,
    distribution_scope: _scope,
    ...request
  } = record.request;
  return defined({
    template_id: record.template_id,
    instance_type: record.instance_type,
    version: record.version,
    kind: record.kind,
    display_name: record.display_name,
    labels: record.labels,
    origin_sandbox_id: record.origin_sandbox_id,
    origin_node_id: record.origin_node_id,
    parent_id: record.parent_id,
    storage_backend: record.storage_backend,
    rootfs_size_bytes_at_snapshot: record.rootfs_size_bytes_at_snapshot,
    image_info: record.image_info,
    request,
    created_at: record.created_at,
  });
};

/**
 * A manifest of this version has no field for it, and allows further fields only in the image's
 * configuration: the provenance travels there.
 */
const withProvenance = ({ image_config, provenance }: ArtifactRecord) =>
  image_config === undefined || provenance === undefined
    ? image_config
    : { ...image_config, provenance };

/** Takes the provenance out again. @throws AppError bundle_invalid */
export function takeProvenance({
  image_config,
  ...artifact
}: PortableArtifact): PortableArtifact & Pick<ArtifactRecord, "provenance"> {
  if (image_config === undefined) return artifact;
  const { provenance, ...config } = image_config;
  if (provenance === undefined) return { ...artifact, image_config };
  const parsed = provenanceSchema.safeParse(provenance);
  if (!parsed.success) throw invalidBundle("the artifact's provenance is malformed");
  return { ...artifact, image_config: config, provenance: parsed.data };
}

export const portableArtifact = (record: ArtifactRecord): PortableArtifact =>
  defined({
    artifact_id: record.artifact_id,
    template_spec_fingerprint: record.template_spec_fingerprint,
    build_key: record.build_key,
    source_image_ref: record.source_image_ref,
    source_image_digest: record.source_image_digest,
    digest: record.digest,
    ext4_size_bytes: record.ext4_size_bytes,
    data_bytes: record.data_bytes,
    entries: record.entries,
    writable_layer_size: record.writable_layer_size,
    image_config: withProvenance(record),
    cube_egress_ca_baked: record.cube_egress_ca_baked,
    cube_egress_ca_fingerprint: record.cube_egress_ca_fingerprint,
    cube_egress_ca_targets_written: record.cube_egress_ca_targets_written,
    created_at: record.created_at,
  });

/** Changes the template's id everywhere: in the record, its request and the annotations. */
export function renamedTemplate(from: PortableTemplate, id: string): PortableTemplate {
  const { request } = from;
  const annotations = Object.fromEntries(
    Object.entries(request.annotations ?? {}).map(([key, value]) => [
      key,
      value === from.template_id ? id : value,
    ]),
  );
  return {
    ...from,
    template_id: id,
    request: {
      ...request,
      ...(request.template_id === undefined ? {} : { template_id: id }),
      ...(request.annotations === undefined ? {} : { annotations }),
    },
  };
}

/** Leaves out name and labels: each owner of the template chooses them. */
const comparableContent = (template: PortableTemplate, artifactDigest: string): string =>
  JSON.stringify(
    sortKeys({ ...template, display_name: undefined, labels: undefined, artifact: artifactDigest }),
  );

/** Reports whether the local template with this id has the same content as the bundle's. */
export const isSameTemplate = (
  here: TemplateRecord,
  artifactHere: ArtifactRecord | undefined,
  wanted: PortableTemplate,
  artifactDigest: string,
): boolean =>
  artifactHere !== undefined &&
  ["PENDING", "CREATING", "READY", "PARTIALLY_READY"].includes(here.status) &&
  comparableContent(portableTemplate(here), artifactHere.digest) ===
    comparableContent(wanted, artifactDigest);

/** Result of an import. */
export const importedSchema = z.object({
  template_id: textSchema,
  kind: z.enum(["template", "snapshot"]),
  artifact_id: textSchema,
  /** `accepted`: a job prepares it; `imported`: it is READY; `present`: it already existed. */
  outcome: z.enum(["accepted", "imported", "present"]),
  /** Blank unless the outcome is `accepted`. */
  job_id: textSchema,
  signed_by: z.object({ node_id: textSchema, cluster_id: textSchema, key: textSchema }),
});
export type Imported = z.infer<typeof importedSchema>;

export interface ImportRequest {
  /** Import it under this id. `new_id` generates one instead. */
  readonly template_id?: string;
  readonly new_id?: boolean;
  readonly display_name?: string;
  readonly distribution_scope?: readonly string[];
  readonly on_demand?: boolean;
  readonly copies?: number;
  /** Peer ids of keys to accept besides those of the cluster's members. */
  readonly trust?: readonly string[];
}

/** @throws AppError wrong_status */
export function assertExportable(
  template: { readonly template_id: string; readonly kind: string; readonly status: string },
  artifact: { readonly status: string } | undefined,
): void {
  const { template_id: id, kind, status } = template;
  // The root filesystem of a template that has not booted may exist nowhere else.
  const isRescued =
    kind === "template" &&
    (status === "PENDING" || status === "FAILED") &&
    artifact?.status === "READY";
  if (!isInService(template) && !isRescued)
    throw new AppError("wrong_status", `${kind} ${id} is ${status}, not READY`);
}
