/**
 * Shapes of messages, of the API and of the catalog, with field names in snake_case. Each schema
 * validates, gives the TypeScript type and becomes part of openapi.json.
 */
import { z } from "zod";
import { environmentSchema } from "../guest/process-requests.ts";
import { ARTIFACT_STATUSES } from "./artifact.ts";
import { containerOverridesSchema, guestStartSchema, httpProbeSchema } from "../guest/container.ts";
import { COMPAT_POLICIES, COMPAT_STATUSES } from "../guest/compat.ts";
import { frozenSchema } from "../guest/frozen.ts";
import { JOB_OPERATIONS, JOB_PHASES, JOB_STATUSES } from "./job.ts";
import { PROVENANCE_STATUSES, provenanceSchema } from "./provenance.ts";
import { retentionNoticeSchema } from "./retention-notice.ts";
import { networkConfigSchema } from "../guest/network-rules.ts";
import { publicPorts, sandboxLifeFields } from "../sandbox/sandbox.ts";
import { nameSchema } from "./tag.ts";
import { TEMPLATE_STATUSES } from "./template.ts";
import { spanContextSchema, traceIdSchema } from "../base/tracing.ts";
import { volumeMountsSchema } from "../guest/volume.ts";

const text = z.string().max(4_096);
const shortText = z.string().max(256);
const stringMap = z.record(shortText, text);
const unixSeconds = z.number().int().nonnegative();
const rfc3339 = z.string();

/* ---- requests ------------------------------------------------------------------------------- */

export const createFromImageSchema = z.strictObject({
  request_id: shortText.optional(),
  source_image_ref: z.string().trim().min(1, "must not be blank").max(1_024),
  registry_username: shortText.optional(),
  registry_password: text.optional(),
  template_id: shortText
    .optional()
    .describe("accepted and ignored: the template always gets a new id"),
  display_name: nameSchema
    .optional()
    .describe("name that can be used instead of the id; it belongs to the newest successful build"),
  instance_type: shortText.optional(),
  network_type: shortText.optional(),
  cube_network_config: networkConfigSchema.optional(),
  writable_layer_size: z.string().trim().min(1, "must not be blank").max(32),
  exposed_ports: z.array(z.number().int().min(1).max(65_535)).max(64).optional(),
  distribution_scope: z.array(shortText).max(1_000).optional(),
  container_overrides: containerOverridesSchema.optional(),
  labels: stringMap.optional(),
  wait: z.boolean().optional().describe("accepted and ignored: clients poll the job instead"),
  with_cube_ca: z.boolean().optional(),
  enable_ivshmem: z.boolean().optional(),
});
export type CreateFromImageRequest = z.infer<typeof createFromImageSchema>;

const containerSchema = z.looseObject({
  name: shortText.optional(),
  image: z.looseObject({ image: text.optional(), annotations: stringMap.optional() }).optional(),
  command: z.array(text).optional(),
  args: z.array(text).optional(),
  envs: z.array(z.strictObject({ key: z.string(), value: z.string() })).optional(),
  working_dir: text.optional(),
  resources: z.looseObject({ cpu: shortText.optional(), mem: shortText.optional() }).optional(),
  probe: httpProbeSchema.optional(),
  start: guestStartSchema.optional(),
  security_context: z.record(z.string(), z.unknown()).optional(),
  r_limit: z.looseObject({ no_file: z.number().int().positive().optional() }).optional(),
});

/** A sandbox create request, as far as templates need it. Unknown fields are kept. */
export const sandboxRequestSchema = z.looseObject({
  request_id: shortText.optional(),
  template_id: shortText.optional(),
  preferred_node_id: shortText.optional(),
  instance_type: shortText.optional(),
  network_type: shortText.optional(),
  runtime_handler: shortText.optional(),
  namespace: shortText.optional(),
  annotations: stringMap.optional(),
  labels: stringMap.optional(),
  distribution_scope: z.array(shortText).max(1_000).optional(),
  volumes: z.array(z.looseObject({ name: shortText })).optional(),
  containers: z.array(containerSchema.nullable()).optional(),
  cube_network_config: networkConfigSchema.optional(),
});
export type SandboxRequest = z.infer<typeof sandboxRequestSchema>;
export type ContainerSpec = z.infer<typeof containerSchema>;

export const runSandboxSchema = z.strictObject({
  template_id: z.string().trim().min(1, "must not be blank").max(256),
  sandbox_id: z
    .string()
    .regex(/^[a-z0-9][a-z0-9-]{0,62}$/, "must be lower-case letters, digits and dashes")
    .optional(),
  labels: stringMap.optional(),
  env: environmentSchema
    .optional()
    .describe("environment of commands that are started in it, added to the template's"),
  network: networkConfigSchema
    .optional()
    .describe("what it may reach, instead of the template's rules"),
  public_ports: publicPorts.optional(),
  volumes: volumeMountsSchema.optional(),
  ...sandboxLifeFields,
});
export type RunSandboxRequest = z.infer<typeof runSandboxSchema>;

/* ---- stored values and views ----------------------------------------------------------------- */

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
  node_id: shortText,
  node_ip: shortText.default(""),
  instance_type: shortText.optional(),
  spec: shortText.optional(),
  status: z.enum(["READY", "FAILED"]),
  phase: z.enum(REPLICA_PHASES),
  artifact_id: shortText.optional(),
  last_job_id: shortText.optional(),
  /** The template's generation that this replica belongs to. */
  generation: z.number().int().nonnegative().optional(),
  last_error_phase: shortText.optional(),
  cleanup_required: z.boolean().optional(),
  error_code: shortText.optional(),
  error_message: z.string().optional(),
  kept: z.boolean().optional().describe("the replica's files exist but cannot be used now"),
  guest_image_version: shortText.optional(),
  agent_version: shortText.optional(),
  kernel_version: shortText.optional(),
  versions_extra: stringMap.optional(),
  compat_status: z.enum(COMPAT_STATUSES).optional(),
  compat_policy: z.enum(COMPAT_POLICIES).optional(),
  compat_checked_unix: unixSeconds.optional(),
  /**
   * A rebuild in progress or failed, while this replica serves; removed when the new one is READY.
   */
  redo: z
    .looseObject({
      generation: z.number().int().nonnegative(),
      phase: z.enum(REPLICA_PHASES),
      job_id: shortText.optional(),
      last_error_phase: shortText.optional(),
      error_code: shortText.optional(),
      error_message: z.string().optional(),
    })
    .optional(),
  /** Duration of each step on that node in milliseconds: boot, probe, snapshot. */
  timings: z.record(z.string(), z.number()).optional(),
});
export type ReplicaStatus = z.infer<typeof replicaSchema>;

const deletionSchema = z.looseObject({
  id: shortText,
  node_id: shortText,
  from_status: z.enum(["READY", "PARTIALLY_READY", "FAILED"]),
  begun_at: rfc3339,
});
export type Deletion = z.infer<typeof deletionSchema>;

export const templateRecordSchema = z.looseObject({
  template_id: shortText,
  instance_type: shortText,
  version: shortText,
  kind: z.enum(["template", "snapshot"]),
  status: z.enum(TEMPLATE_STATUSES),
  display_name: shortText.optional(),
  labels: stringMap.optional(),
  origin_sandbox_id: shortText.optional(),
  origin_node_id: shortText.optional(),
  /** The snapshot or template that the sandbox ran on when it was frozen. */
  parent_id: shortText.optional(),
  storage_backend: shortText.optional(),
  retain: z.boolean().optional(),
  /** Deletion is refused, even with force, until this is unset. */
  protected: z.boolean().optional(),
  rootfs_size_bytes_at_snapshot: z.number().nonnegative().optional(),
  frozen: frozenSchema.optional(),
  artifact_id: shortText.optional(),
  image_info: text.optional(),
  /** A problem in how it was made that its users should know. */
  warning: text.optional(),
  job_id: shortText.optional(),
  /** Its build failed and released the artifact: the id no longer counts as a reference. */
  artifact_released: z.boolean().optional(),
  /** Imported from a file: there may be no image to rebuild it from. */
  imported_at: rfc3339.optional(),
  /** Number of the attempt at its replicas. A node rebuilds a replica with a lower one. */
  generation: z.number().int().nonnegative(),
  /** Overrides `generation` for single nodes. */
  generations: z.record(shortText, z.number().int().nonnegative()).optional(),
  /** Nodes that should hold a replica. */
  desired_nodes: z.array(shortText),
  /** Node ids or addresses that may hold it; empty for every node, including later members. */
  distribution_scope: z.array(shortText).optional(),
  /**
   * Epoch of the leader that wrote the record last. A leader with a lower one must not write it.
   */
  epoch: z.number().int().nonnegative().optional(),
  /** While DELETING: the node that deletes it, the attempt, and the status to return to. */
  deletion: deletionSchema.optional(),
  /** Retention has selected it, and deletes it if it is still selected after a grace period. */
  retention_notice: retentionNoticeSchema.optional(),
  request: sandboxRequestSchema,
  last_error: z.string(),
  created_at: rfc3339,
  updated_at: rfc3339,
});
export type TemplateRecord = z.infer<typeof templateRecordSchema>;

export const jobRecordSchema = z.looseObject({
  job_id: shortText,
  template_id: shortText,
  request_id: shortText,
  resource_type: z.enum(["template", "snapshot"]),
  resource_id: shortText,
  attempt_no: z.number().int().positive(),
  retry_of_job_id: shortText.optional(),
  operation: z.enum(JOB_OPERATIONS),
  /** REDO only: the requested nodes, the nodes to work on, and the first phase. */
  redo_mode: shortText.optional(),
  redo_scope: z.array(shortText).optional(),
  resume_phase: z.enum(JOB_PHASES).optional(),
  memory_only: z.boolean().optional(),
  /** REDO only: the template existed when the redo was requested. */
  of_template: z.boolean().optional(),
  /** The redo of a job that failed before its template had a record. */
  retried_by: shortText.optional(),
  target_nodes: z.array(shortText).optional(),
  generation: z.number().int().nonnegative().optional(),
  artifact_id: shortText.optional(),
  /** Other artifacts that it has made or is about to make. */
  artifact_ids: z.array(shortText).optional(),
  /** It failed and released its artifact: the id no longer counts as a reference. */
  artifact_released: z.boolean().optional(),
  /** The job built the artifact itself, instead of using one that existed. */
  artifact_fresh: z.boolean().optional(),
  /** Bytes of data in the root filesystem that the job built. */
  artifact_bytes: z.number().nonnegative().optional(),
  template_spec_fingerprint: shortText.optional(),
  source_image_ref: text.optional(),
  source_image_digest: shortText.optional(),
  /** Digest of the index that the image's reference named, whose signature counts in a redo. */
  source_index_digest: shortText.optional(),
  writable_layer_size: shortText.optional(),
  instance_type: shortText,
  network_type: shortText.optional(),
  status: z.enum(JOB_STATUSES),
  phase: z.enum(JOB_PHASES),
  progress: z.number().min(0).max(100),
  error_message: z.string(),
  error_code: shortText.optional(),
  /** A problem that did not stop the job. */
  warning: text.optional(),
  expected_node_count: z.number().int().nonnegative(),
  ready_node_count: z.number().int().nonnegative(),
  failed_node_count: z.number().int().nonnegative(),
  template_status: shortText.optional(),
  artifact_status: shortText.optional(),
  /** Operations on snapshots only: the sandbox, and its node, which carries the operation out. */
  sandbox_id: shortText.optional(),
  node_id: shortText.optional(),
  display_name: shortText.optional(),
  /** Deliveries only: the requested nodes, empty for all. `target_nodes` receive the snapshot. */
  asked_nodes: z.array(shortText).optional(),
  /** Nodes that cannot receive it, when all nodes were requested. */
  skipped_nodes: z.array(z.object({ node_id: shortText, reason: text })).optional(),
  /** Rollbacks only: the sandbox's generation afterwards. */
  sandbox_gen: z.number().int().nonnegative().optional(),
  /** Rollbacks only: the snapshot or template that the sandbox was started from before. */
  from_id: shortText.optional(),
  /** COMMIT only: the request. Read it with `commitOf`. */
  commit: z.record(z.string(), z.unknown()).optional(),
  /** BUILD and its redo only: the request. Read it with `buildOf`. */
  build: z.record(z.string(), z.unknown()).optional(),
  /** The request without its password, for comparing and resuming. */
  request: createFromImageSchema.partial().optional(),
  /** IMPORT and prepared requests only: the template, and the nodes that may hold it. */
  definition: z.record(z.string(), z.unknown()).optional(),
  import_scope: z.array(shortText).optional(),
  cancel_requested: z.boolean().optional(),
  /** The caller that cancelled it. */
  cancelled_by: shortText.optional(),
  /** The node that received the request: only its memory has the registry credentials. */
  submitted_to: shortText.optional(),
  /** The node that works on it, and the epoch of its leadership. */
  worked_by: shortText.optional(),
  epoch: z.number().int().nonnegative().optional(),
  /** All nodes that have worked on it. Each keeps its own lines of the log. */
  workers: z.array(shortText).optional(),
  /** Nodes that had too little disk space for the build. */
  no_room_on: z.array(shortText).optional(),
  trace_id: traceIdSchema.optional(),
  /** The job's span, to which every node adds its own. */
  trace: spanContextSchema.optional(),
  /** How often a daemon has started or resumed the job. */
  runs: z.number().int().nonnegative(),
  phases: z.array(
    z.object({ phase: z.enum(JOB_PHASES), started_at: rfc3339, ended_at: rfc3339.optional() }),
  ),
  deadline_at: rfc3339,
  created_at: rfc3339,
  updated_at: rfc3339,
  ended_at: rfc3339.optional(),
});
export type JobRecord = z.infer<typeof jobRecordSchema>;

export const jobProgressSchema = z.looseObject({
  job_id: shortText,
  /** Completed share of the phase, 0 to 1. */
  phase_ratio: z.number().min(0).max(1),
  pull_total_bytes: z.number().nonnegative(),
  pull_downloaded_bytes: z.number().nonnegative(),
  pull_total_layers: z.number().int().nonnegative(),
  pull_completed_layers: z.number().int().nonnegative(),
  pull_speed_bps: z.number().nonnegative(),
  written_bytes: z.number().nonnegative(),
  entries: z.number().int().nonnegative(),
  note: z.string(),
});
export type JobProgress = z.infer<typeof jobProgressSchema>;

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
   * Equal for artifacts with equal bytes: derived from the image's digest and the baked-in files.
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

export const templateInfoSchema = z.object({
  template_id: z.string(),
  instance_type: z.string(),
  version: z.string(),
  status: z.string(),
  kind: z.enum(["template", "snapshot"]),
  display_name: z.string(),
  labels: stringMap,
  protected: z.boolean(),
  last_error: z.string(),
  /** A problem in how it was made that its users should know; blank when there is none. */
  warning: z.string(),
  retention: z
    .object({ reason: z.string(), announced_at: z.string(), due_at: z.string() })
    .optional()
    .describe(
      "retention will delete it, not before due_at, unless it is used, tagged or protected",
    ),
  /**
   * The sandbox it was made from, and what that ran on; blank for a template made from an image.
   */
  origin_sandbox_id: z.string(),
  parent_id: z.string(),
  created_at: z.string(),
  updated_at: z.string(),
  image_info: z.string(),
  job_id: z.string(),
  artifact_id: z.string(),
  artifact_digest: z.string(),
  artifact_size_bytes: z.number().describe("size of the root filesystem, with its free space"),
  artifact_disk_bytes: z
    .number()
    .optional()
    .describe("what the root filesystem takes on the disk of the answering node, if it is there"),
  replicas: z.array(replicaSchema),
  desired_nodes: z.array(z.string()),
  cube_egress_ca_baked: z.boolean(),
  cube_egress_ca_fingerprint: z.string(),
  cube_egress_ca_targets_written: z.number(),
});
export type TemplateInfo = z.infer<typeof templateInfoSchema>;

export const jobInfoSchema = jobRecordSchema
  .omit({ request: true, definition: true, build: true, trace: true })
  .extend({
    pull_total_bytes: z.number(),
    pull_downloaded_bytes: z.number(),
    pull_total_layers: z.number(),
    pull_completed_layers: z.number(),
    pull_speed_bps: z.number(),
    written_bytes: z.number(),
    entries: z.number(),
    phase_ratio: z.number(),
    note: z.string(),
    artifact_digest: z.string(),
  });
export type JobInfo = z.infer<typeof jobInfoSchema>;

export const artifactInfoSchema = artifactRecordSchema.omit({ download_token: true }).extend({
  holders: z.array(z.string()),
  disk_bytes: z
    .number()
    .optional()
    .describe("what it takes on the disk of the answering node, if it is there"),
  provenance_status: z
    .enum(PROVENANCE_STATUSES)
    .optional()
    .describe("who signed the provenance; only where one artifact is asked for"),
});
export type ArtifactInfo = z.infer<typeof artifactInfoSchema>;

export const resolveResultSchema = z.object({
  template_id: z.string(),
  kind: z.enum(["template", "snapshot"]),
  node_id: z.string(),
  replica: replicaSchema,
  request: sandboxRequestSchema,
});
export type ResolveResult = z.infer<typeof resolveResultSchema>;
