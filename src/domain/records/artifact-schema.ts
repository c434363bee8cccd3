/** Schemas of an artifact's record, of the fact that a node holds it, and of its API view. */
import { z } from "zod";
import { ARTIFACT_STATUSES } from "./artifact.ts";
import { guestStartSchema } from "../guest/container.ts";
import { PROVENANCE_STATUSES, provenanceSchema } from "./provenance.ts";
import { text, shortText, unixSeconds, rfc3339 } from "../base/schema-fields.ts";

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
});

export const artifactRecordSchema = z.looseObject({
  artifact_id: shortText,
  template_spec_fingerprint: shortText,
  /**
   * Equal for artifacts with equal bytes: derived from the image's digest and the injected files.
   */
  build_key: shortText,
  source_image_ref: text,
  source_image_digest: shortText,
  /** `sha256:<hex>` of the chunk manifest, which identifies the bytes. Blank until READY. */
  digest: shortText,
  ext4_size_bytes: z.number().nonnegative(),
  data_bytes: z.number().nonnegative(),
  entries: z.number().int().nonnegative(),
  writable_layer_size: shortText,
  image_config: imageConfigSchema.optional(),
  status: z.enum(ARTIFACT_STATUSES),
  last_error: z.string(),
  gc_deadline: unixSeconds,
  /** When it lost its last reference; absent while it is in use, unless it is `contested`. */
  unreferenced_at: rfc3339.optional(),
  /** A node found a use of an artifact that another marked as unused: their knowledge differs. */
  contested: z.boolean().optional(),
  /** While CLEANUP_PENDING: nodes that have begun to remove their copy, which no longer counts. */
  cleaned_by: z.array(shortText).optional(),
  cube_egress_ca_baked: z.boolean(),
  cube_egress_ca_fingerprint: shortText,
  cube_egress_ca_targets_written: z.number().int().nonnegative(),
  download_token: shortText,
  /** While BUILDING: the node that builds it, and its leadership. */
  builder: z
    .object({ node_id: shortText, template_id: shortText, epoch: z.number().int().nonnegative() })
    .optional(),
  /** Since READY: the node that built the bytes. It holds them before others hear of that. */
  built_on: shortText.optional(),
  provenance: provenanceSchema.optional().describe("absent if an earlier release made it"),
  created_at: rfc3339,
  updated_at: rfc3339,
});
export type ArtifactRecord = z.infer<typeof artifactRecordSchema>;

/** A fact: the node holds these bytes. */
export const holdingSchema = z.looseObject({
  artifact_id: shortText,
  digest: shortText,
  size_bytes: z.number().nonnegative(),
  complete: z.boolean(),
  /** While it is being fetched: the number of chunks that have arrived. */
  have_chunks: z.number().int().nonnegative().optional(),
  verified_at: rfc3339.optional(),
});
export type Holding = z.infer<typeof holdingSchema>;

export const artifactInfoSchema = artifactRecordSchema.omit({ download_token: true }).extend({
  holders: z.array(z.string()),
  disk_bytes: z
    .number()
    .optional()
    .describe("what it takes on the disk of the responding node, if it is there"),
  provenance_status: z
    .enum(PROVENANCE_STATUSES)
    .optional()
    .describe("who signed the provenance; only when a single artifact is requested"),
});
export type ArtifactInfo = z.infer<typeof artifactInfoSchema>;
