/** The fact that each node publishes about itself. */
import { z } from "zod";
import { baseFactSchema } from "./shared-bases.ts";
import { auditHeadSchema } from "../access/audit.ts";
import { shortTextSchema, textSchema } from "../base/schema-fields.ts";
import { guestSupportSchema } from "./guest-support.ts";
import { hostIsolationSchema } from "./isolation.ts";
import { storageSchema } from "./storage-status.ts";

const bucketFactSchema = z.looseObject({
  key_id: shortTextSchema.describe("blank until the bucket has accepted the node's key"),
  pending_count: z.number().int().nonnegative().describe("uploads that the node has yet to make"),
  problem: textSchema.optional().describe("why the node cannot use the bucket"),
  error: textSchema.optional().describe("why an upload, or the removal of unused data, fails"),
});
export type BucketFact = z.infer<typeof bucketFactSchema>;

export const nodeFactSchema = z.looseObject({
  node_id: shortTextSchema,
  data_id: shortTextSchema.optional().describe("changes when the node's data folder is replaced"),
  node_ip: shortTextSchema,
  address: textSchema,
  instance_type: shortTextSchema,
  version: shortTextSchema,
  started_at: z.string(),
  healthy: z.boolean(),
  drained: z.boolean(),
  /** It has received its replicas since it joined. Until then it does not lower their status. */
  warm: z.boolean().optional(),
  labels: z
    .record(shortTextSchema, shortTextSchema)
    .optional()
    .describe("the node's setting node_labels, by which requests choose nodes"),
  architectures: z
    .array(shortTextSchema)
    .max(8)
    .optional()
    .describe(
      "architectures of the guests that the node runs, the preferred one first; absent: amd64",
    ),
  driver: shortTextSchema.describe("qemu, rootfs or exec"),
  driver_capabilities: z
    .array(z.string().max(64))
    .max(64)
    .optional()
    .describe("what the driver can do, such as pause or build_steps; absent if not reported"),
  driver_detail: textSchema,
  driver_error: textSchema
    .optional()
    .describe("why the driver does not respond; absent while the driver works"),
  kvm_diagnosis: z
    .object({ cause: textSchema, remedy: textSchema })
    .optional()
    .describe("why the node's guests do not run with KVM, and what to do; absent while KVM works"),
  isolation: hostIsolationSchema
    .optional()
    .describe("the restrictions that the node enforces on its VMs"),
  guest_image_version: shortTextSchema,
  agent_version: shortTextSchema,
  guest_versions: z
    .object({ guest_image_version: shortTextSchema, agent_version: shortTextSchema })
    .optional()
    .describe("not set: read guest_image_version and agent_version"),
  kernel_version: shortTextSchema,
  versions_extra: z.record(shortTextSchema, textSchema),
  guest_support: guestSupportSchema
    .optional()
    .describe("the node's abilities that decide which saved guests it can run"),
  /** Least time between two automatic rebuilds of its stale replicas; absent: none are rebuilt. */
  resnapshot_interval_ms: z.number().int().positive().optional(),
  /** Oldest and newest wire version that it supports. */
  wire: z.object({ min: z.number().int(), max: z.number().int() }).optional(),
  features: z
    .array(z.string().max(64))
    .max(64)
    .optional()
    .describe("abilities that members look for during an upgrade, such as pruning"),
  record_level: z
    .number()
    .int()
    .optional()
    .describe("newest format level of records that the node can read; absent: 1"),
  base_snapshots: z
    .array(baseFactSchema)
    .optional()
    .describe("the saved guests without a disk on which the node's images start"),
  certificate_ends_at: shortTextSchema
    .optional()
    .describe("when the certificate for HTTPS expires"),
  cpu_count: z.number().int().positive(),
  memory_bytes: z.number().nonnegative(),
  storage: storageSchema,
  bucket: bucketFactSchema.optional().describe("absent without bucket_url"),
  /** The configured retention; absent when it is off. */
  retention: z.object({ keep_last: z.number(), unused_ttl_ms: z.number() }).optional(),
  /** The configured retention as the node publishes it. `retention` is derived from it. */
  retention_rule: z
    .looseObject({ keep_last: z.number(), unused_ttl_ms: z.number(), grace_ms: z.number() })
    .optional(),
  audit_head: auditHeadSchema
    .optional()
    .describe(
      "a recent end of the node's audit trail; other nodes record it to detect removed rows",
    ),
  p2p_addresses: z
    .array(z.string().max(1_024))
    .max(32)
    .optional()
    .describe(
      "the addresses at which other members reach the node, until the cluster's record has them",
    ),
});
export type NodeFact = z.infer<typeof nodeFactSchema>;
