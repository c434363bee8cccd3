/** Schemas of an artifact's record, of the fact that a node holds it, and of its API view. */
import { z } from "zod";
import { imageExtrasSchema } from "../image/image-inspection.ts";
import { ARTIFACT_STATUSES } from "./artifact.ts";
import { guestStartSchema } from "../guest/commands/container.ts";
import { PROVENANCE_STATUSES, provenanceSchema } from "./provenance.ts";
import {
  textSchema,
  shortTextSchema,
  unixSecondsSchema,
  timestampSchema,
} from "../base/schema-fields.ts";

export const imageConfigSchema = z.looseObject({
  architecture: z.string(),
  os: z.string(),
  entrypoint: z.array(z.string()),
  cmd: z.array(z.string()),
  env: z.array(z.string()),
  working_dir: z.string(),
  user: z.string(),
  exposed_ports: z.array(z.string()),
  labels: z.record(z.string(), z.string()),
  start: guestStartSchema.optional(),
  ...imageExtrasSchema.shape,
});

const sharedBootSchema = z.object({
  template_id: shortTextSchema,
  generation: z.number().int().nonnegative(),
});
export type SharedBoot = z.infer<typeof sharedBootSchema>;

export const artifactRecordSchema = z.looseObject({
  artifact_id: shortTextSchema,
  template_spec_fingerprint: shortTextSchema,
  /**
   * Equal for artifacts with equal bytes: derived from the image's digest and the injected files.
   */
  build_key: shortTextSchema,
  source_image_ref: textSchema,
  source_image_digest: shortTextSchema,
  source_layers: z
    .array(shortTextSchema)
    .optional()
    .describe("the digests of the layers of an image from a registry"),
  /** `sha256:<hex>` of the chunk manifest, which identifies the bytes. Blank until READY. */
  digest: shortTextSchema,
  ext4_size_bytes: z.number().nonnegative(),
  data_bytes: z.number().nonnegative(),
  entries: z.number().int().nonnegative(),
  parts: z
    .array(z.object({ key: shortTextSchema, bytes: z.number().nonnegative() }))
    .optional()
    .describe(
      "the parts of an image that is stored in chunks, beginning with its base; parts with the " +
        "same key are stored once for all images",
    ),
  writable_layer_size: shortTextSchema,
  image_config: imageConfigSchema.optional(),
  status: z.enum(ARTIFACT_STATUSES),
  last_error: z.string(),
  gc_deadline: unixSecondsSchema,
  /** When it lost its last reference; absent while it is in use, unless it is `contested`. */
  unreferenced_at: timestampSchema.optional(),
  /** A node found a use of an artifact that another marked as unused: their knowledge differs. */
  contested: z.boolean().optional(),
  /** While CLEANUP_PENDING: nodes that have begun to remove their copy, which no longer counts. */
  cleaned_by: z.array(shortTextSchema).optional(),
  cube_egress_ca_baked: z.boolean(),
  cube_egress_ca_fingerprint: shortTextSchema,
  cube_egress_ca_targets_written: z.number().int().nonnegative(),
  download_token: shortTextSchema,
  /** While BUILDING: the node that builds it, and its leadership. */
  builder: z
    .object({
      node_id: shortTextSchema,
      template_id: shortTextSchema,
      epoch: z.number().int().nonnegative(),
    })
    .optional(),
  /** Since READY: the node that built the bytes. It holds them before others hear of that. */
  built_on: shortTextSchema.optional(),
  base_of: sharedBootSchema
    .optional()
    .describe(
      "present if the artifact is a file of this template's saved guest; it is kept until the " +
        "template's other nodes have fetched it",
    ),
  provenance: provenanceSchema
    .optional()
    .describe("absent if the node that built the artifact did not sign it"),
  created_at: timestampSchema,
  updated_at: timestampSchema,
});
export type ArtifactRecord = z.infer<typeof artifactRecordSchema>;

/** A fact: the node holds these bytes. */
export const holdingSchema = z.looseObject({
  artifact_id: shortTextSchema,
  digest: shortTextSchema,
  size_bytes: z.number().nonnegative(),
  complete: z.boolean(),
  /** While it is being fetched: the number of chunks that have arrived. */
  have_chunks: z.number().int().nonnegative().optional(),
  verified_at: timestampSchema.optional(),
});
export type Holding = z.infer<typeof holdingSchema>;

export const artifactInfoSchema = artifactRecordSchema.omit({ download_token: true }).extend({
  holders: z.array(z.string()),
  disk_bytes: z
    .number()
    .optional()
    .describe(
      "disk space on the responding node, including shared chunks; absent if that node lacks " +
        "the artifact",
    ),
  provenance_status: z
    .enum(PROVENANCE_STATUSES)
    .optional()
    .describe("who signed the provenance; only when a single artifact is requested"),
});
export type ArtifactInfo = z.infer<typeof artifactInfoSchema>;
