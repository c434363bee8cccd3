/** Schemas of a template's record, of its replica facts, and of their API views. */
import { z } from "zod";
import { checkpointEveryS, durableDefaultFields } from "../base/durable-setting.ts";
import { defaultSleepAfterS, sleepAfterS } from "../base/sleep-setting.ts";
import { ownerSchema } from "../access/project.ts";
import { COMPAT_POLICIES, COMPAT_STATUSES } from "../guest/compat/compat.ts";
import { frozenSchema } from "../guest/compat/frozen.ts";
import { retentionNoticeSchema } from "./retention-notice.ts";
import { TEMPLATE_STATUSES } from "./template.ts";
import {
  textSchema,
  shortTextSchema,
  stringMapSchema,
  unixSecondsSchema,
  timestampSchema,
} from "../base/schema-fields.ts";
import { sandboxRequestSchema } from "./request-schema.ts";
import { templatePurposeSchema } from "./template-purpose.ts";

const REPLICA_PHASES = [
  "PENDING",
  "DISTRIBUTING",
  "DISTRIBUTED",
  "SNAPSHOTTING",
  "READY",
  "FAILED",
  "CLEANING",
] as const;

export const replicaSchema = z.looseObject({
  node_id: shortTextSchema,
  node_ip: shortTextSchema.default(""),
  instance_type: shortTextSchema.optional(),
  spec: shortTextSchema.optional(),
  status: z
    .enum(["READY", "PENDING", "FAILED"])
    .describe("PENDING: the replica is being fetched or booted"),
  phase: z.enum(REPLICA_PHASES),
  artifact_id: shortTextSchema.optional(),
  last_job_id: shortTextSchema.optional(),
  /** The template's generation that this replica belongs to. */
  generation: z.number().int().nonnegative().optional(),
  last_error_phase: shortTextSchema.optional(),
  cleanup_required: z.boolean().optional(),
  error_code: shortTextSchema.optional(),
  error_message: z.string().optional(),
  kept: z.boolean().optional().describe("the replica's files exist but cannot be used now"),
  on_demand: z
    .boolean()
    .optional()
    .describe("made without the whole image; the node fetches the chunks that sandboxes read"),
  guest_image_version: shortTextSchema.optional(),
  agent_version: shortTextSchema.optional(),
  kernel_version: shortTextSchema.optional(),
  versions_extra: stringMapSchema.optional(),
  compat_status: z.enum(COMPAT_STATUSES).optional(),
  compat_policy: z.enum(COMPAT_POLICIES).optional(),
  compat_checked_unix: unixSecondsSchema.optional(),
  /**
   * A rebuild in progress or failed, while this replica serves; removed when the new one is READY.
   */
  redo: z
    .looseObject({
      generation: z.number().int().nonnegative(),
      phase: z.enum(REPLICA_PHASES),
      job_id: shortTextSchema.optional(),
      last_error_phase: shortTextSchema.optional(),
      error_code: shortTextSchema.optional(),
      error_message: z.string().optional(),
    })
    .optional(),
  /** Duration of each step on that node in milliseconds: boot, probe, snapshot. */
  timings: z.record(z.string(), z.number()).optional(),
});
export type ReplicaStatus = z.infer<typeof replicaSchema>;

const deletionSchema = z.looseObject({
  id: shortTextSchema,
  node_id: shortTextSchema,
  from_status: z.enum(["READY", "PARTIALLY_READY", "FAILED"]),
  begun_at: timestampSchema,
});
export type Deletion = z.infer<typeof deletionSchema>;

const variantSchema = z.looseObject({
  template_id: shortTextSchema.optional(),
  job_id: shortTextSchema.optional(),
  error: z
    .string()
    .optional()
    .describe("why the template lacks this architecture; a redo tries again"),
});
export type Variant = z.infer<typeof variantSchema>;

export const templateRecordSchema = z.looseObject({
  template_id: shortTextSchema,
  instance_type: shortTextSchema,
  version: shortTextSchema,
  kind: z.enum(["template", "snapshot"]),
  status: z.enum(TEMPLATE_STATUSES),
  display_name: shortTextSchema.optional(),
  project: ownerSchema,
  /** All projects may run it. New templates store it, because a migration fills it in. */
  shared: z.boolean().optional(),
  /** When a migration has chosen false, and the record's `updated_at` then. A user's choice ends it. */
  made_private: z.looseObject({ at: timestampSchema, updated_at: timestampSchema }).optional(),
  /** Snapshots only: the access token that started the sandbox. */
  origin_token_id: shortTextSchema.optional(),
  labels: stringMapSchema.optional(),
  ...templatePurposeSchema.shape,
  origin_sandbox_id: shortTextSchema.optional(),
  origin_node_id: shortTextSchema.optional(),
  /** The snapshot or template that the sandbox ran on when it was frozen. */
  parent_id: shortTextSchema.optional(),
  storage_backend: shortTextSchema.optional(),
  retain: z.boolean().optional(),
  /** Deletion is refused, even with force, until this is unset. */
  protected: z.boolean().optional(),
  sleep_after_s: defaultSleepAfterS.optional(),
  ...durableDefaultFields,
  rootfs_size_bytes_at_snapshot: z.number().nonnegative().optional(),
  frozen: frozenSchema.optional(),
  /** By architecture; see template/variants.ts. Absent if the template can have no other. */
  variants: z.record(shortTextSchema, variantSchema).optional(),
  variant_of: shortTextSchema.optional(),
  /** The image of later variants, with the digest of its index. Artifacts are shared by images. */
  variant_source: textSchema.optional(),
  artifact_id: shortTextSchema.optional(),
  image_info: textSchema.optional(),
  /** A problem in how it was made that its users should know. */
  warning: textSchema.optional(),
  job_id: shortTextSchema.optional(),
  /** Its build failed and released the artifact: the id no longer counts as a reference. */
  artifact_released: z.boolean().optional(),
  /** Imported from a file: there may be no image to rebuild it from. */
  imported_at: timestampSchema.optional(),
  /** Number of the attempt at its replicas. A node rebuilds a replica of a lower generation. */
  generation: z.number().int().nonnegative(),
  /** Overrides `generation` for single nodes. */
  generations: z.record(shortTextSchema, z.number().int().nonnegative()).optional(),
  /** Nodes that should hold a replica. */
  desired_nodes: z.array(shortTextSchema),
  /** Node ids or addresses that may hold it; empty for every node, also for those that join. */
  distribution_scope: z.array(shortTextSchema).optional(),
  /** Only `copies` nodes are desired. Others in the scope make a replica when they need one. */
  on_demand: z.boolean().optional(),
  /** A holder has dropped the pulled image for space. No copy is replaced until it is used. */
  image_dropped: z.boolean().optional(),
  /** For a snapshot: the least number of nodes that should hold it. */
  copies: z.number().int().positive().optional(),
  /** Takes the place of the cluster's `retention_unused_ttl`. */
  expire_after_s: z.number().int().positive().optional(),
  /**
   * Epoch of the leader that wrote the record last. A leader with a lower epoch must not write the
   * record.
   */
  epoch: z.number().int().nonnegative().optional(),
  /** While DELETING: the node that deletes it, the attempt, and the status to return to. */
  deletion: deletionSchema.optional(),
  /** Retention has selected it, and deletes it if it is still selected after a grace period. */
  retention_notice: retentionNoticeSchema.optional(),
  request: sandboxRequestSchema,
  last_error: z.string(),
  created_at: timestampSchema,
  updated_at: timestampSchema,
});
export type TemplateRecord = z.infer<typeof templateRecordSchema>;

/** Stores a decision that is final. */
export function withSharing(template: TemplateRecord, shared: boolean): TemplateRecord {
  const { made_private: _provisional, ...rest } = template;
  return { ...rest, shared };
}

export type ImageState = "dropped" | "pulling" | "damaged";

export const templateInfoSchema = z.object({
  template_id: z.string(),
  instance_type: z.string(),
  version: z.string(),
  status: z.string(),
  kind: z.enum(["template", "snapshot"]),
  display_name: z.string(),
  project: ownerSchema,
  shared: z.boolean().optional().describe("all projects may run the template; default: false"),
  labels: stringMapSchema,
  ...templatePurposeSchema.shape,
  protected: z.boolean(),
  sleep_after_s: sleepAfterS.optional().describe("default of sleep_after_s for its sandboxes"),
  durable: z.boolean().optional().describe("default of durable for its sandboxes"),
  checkpoint_every_s: checkpointEveryS
    .optional()
    .describe("default of checkpoint_every_s for its durable sandboxes"),
  last_error: z.string(),
  /** A problem in how it was made that its users should know; blank when there is none. */
  warning: z.string(),
  retention: z
    .object({ reason: z.string(), announced_at: z.string(), due_at: z.string() })
    .optional()
    .describe(
      "present if the template is due for automatic deletion, at due_at or later. Using, " +
        "tagging or protecting the template cancels the deletion",
    ),
  /**
   * The sandbox it was made from, and what that ran on; blank for a template made from an image.
   */
  origin_sandbox_id: z.string(),
  parent_id: z.string(),
  origin_node_id: z
    .string()
    .optional()
    .describe("the node on which the sandbox was saved; absent for a template made from an image"),
  storage_backend: z.string().optional().describe("how a snapshot is stored; absent for templates"),
  retain: z.boolean().optional().describe("a snapshot outlives its sandbox; absent for templates"),
  rootfs_size_bytes_at_snapshot: z
    .number()
    .optional()
    .describe(
      "the size of a snapshot's saved memory and disk changes, or of a committed template's " +
        "root filesystem; absent for a template made from an image",
    ),
  created_at: z.string(),
  updated_at: z.string(),
  image_info: z.string(),
  image_names: z
    .array(z.string())
    .optional()
    .describe(
      "the template's image names, normalised; empty for an image that has lost all its names",
    ),
  job_id: z.string(),
  artifact_id: z.string(),
  architecture: z
    .string()
    .optional()
    .describe("architecture of the artifact and the replicas; absent: amd64"),
  variants: z
    .array(variantSchema.extend({ architecture: z.string(), status: z.string() }))
    .optional()
    .describe("the template's other architectures; each has its own id, artifact and replicas"),
  variant_of: z
    .string()
    .optional()
    .describe(
      "present for a variant: the template whose name, tags and settings the variant shares",
    ),
  artifact_digest: z.string(),
  artifact_size_bytes: z.number().describe("size of the root filesystem, with its free space"),
  artifact_disk_bytes: z
    .number()
    .optional()
    .describe(
      "disk space of the root filesystem on the responding node, including chunks that other " +
        "images share; absent if that node lacks the root filesystem",
    ),
  artifact_data_bytes: z
    .number()
    .optional()
    .describe("size of the files in the root filesystem, without the free space"),
  artifact_own_bytes: z
    .number()
    .optional()
    .describe(
      "disk space that no other template needs. Present only for on-demand templates, and " +
        "hidden from other projects. A node that has the whole image measures this space for the " +
        "operator's templates; otherwise it is estimated from the layers that the owner's " +
        "templates share",
    ),
  replicas: z.array(replicaSchema),
  desired_nodes: z.array(z.string()),
  on_demand: z
    .boolean()
    .optional()
    .describe(
      "only desired_nodes store the whole image; other nodes fetch the chunks that their " +
        "sandboxes read",
    ),
  image_state: z
    .string()
    .optional()
    .describe(
      "why a start would wait. dropped: no node has kept the image; pulling: the responding node " +
        "is pulling it again; damaged: the responding node's copy lacks chunks",
    ),
  copies: z
    .number()
    .optional()
    .describe("with on_demand: number of nodes that should store the whole image"),
  expire_after_s: z
    .number()
    .optional()
    .describe(
      "the template is deleted after it has had no sandbox on any node for this many seconds",
    ),
  cube_egress_ca_baked: z.boolean(),
  cube_egress_ca_fingerprint: z.string(),
  cube_egress_ca_targets_written: z.number(),
});
export type TemplateInfo = z.infer<typeof templateInfoSchema>;

export const resolveResultSchema = z.object({
  template_id: z.string(),
  kind: z.enum(["template", "snapshot"]),
  node_id: z.string(),
  replica: replicaSchema,
  request: sandboxRequestSchema,
});
export type ResolveResult = z.infer<typeof resolveResultSchema>;

/**
 * Error of a restored template until its turn comes. It is FAILED meanwhile, because no node works
 * on such a template, and thousands of jobs at once would run into their deadlines.
 */
export const AWAITS_RESTORE = "restored from a backup: its replicas are not made yet";

export const awaitsRestore = (template: TemplateRecord | undefined): boolean =>
  template?.status === "FAILED" && template.last_error === AWAITS_RESTORE;
