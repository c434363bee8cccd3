/** Schemas of a job's record, of its progress fact, and of its API view. */
import { z } from "zod";
import { managingClientSchema } from "../access/managing-client.ts";
import { ownerSchema } from "../access/project.ts";
import { JOB_OPERATIONS, JOB_PHASES, JOB_STATUSES } from "./job.ts";
import { spanContextSchema, traceIdSchema } from "../base/tracing.ts";
import { textSchema, shortTextSchema, timestampSchema } from "../base/schema-fields.ts";
import { pullRulesSchema } from "../image/image-inspection.ts";
import { createFromImageSchema, storageRequestSchema } from "./request-schema.ts";
import { templatePurposeSchema } from "./template-purpose.ts";
import { WAIT_REASONS } from "./job-wait.ts";

export const jobRecordSchema = z.looseObject({
  job_id: shortTextSchema,
  template_id: shortTextSchema,
  request_id: shortTextSchema,
  project: ownerSchema,
  resource_type: z.enum(["template", "snapshot"]),
  resource_id: shortTextSchema,
  attempt_no: z.number().int().positive(),
  retry_of_job_id: shortTextSchema.optional(),
  operation: z.enum(JOB_OPERATIONS),
  /** REDO only: the requested nodes, the nodes to work on, and the first phase. */
  redo_mode: shortTextSchema.optional(),
  redo_scope: z.array(shortTextSchema).optional(),
  resume_phase: z.enum(JOB_PHASES).optional(),
  memory_only: z.boolean().optional(),
  discard_memory: z.boolean().optional(),
  /** REDO only: the template existed when the redo was requested. */
  of_template: z.boolean().optional(),
  /** The redo of a job that failed before its template had a record. */
  retried_by: shortTextSchema.optional(),
  target_nodes: z.array(shortTextSchema).optional(),
  generation: z.number().int().nonnegative().optional(),
  artifact_id: shortTextSchema.optional(),
  /** Other artifacts that it has made or is about to make. */
  artifact_ids: z.array(shortTextSchema).optional(),
  /** It failed and released its artifact: the id no longer counts as a reference. */
  artifact_released: z.boolean().optional(),
  /** The job built the artifact itself, instead of using one that existed. */
  artifact_fresh: z.boolean().optional(),
  /** Bytes of data in the root filesystem that the job built. */
  artifact_bytes: z.number().nonnegative().optional(),
  /** The only architecture that its request allows. */
  platform: shortTextSchema.optional(),
  /** The architecture for which its steps run, once that is chosen. */
  architecture: shortTextSchema.optional(),
  variant_of: shortTextSchema
    .optional()
    .describe("present if the job makes a variant: the template to which the variant belongs"),
  ...templatePurposeSchema.shape,
  /** Pulls only: a name that has moved since this time does not go to the job's template. */
  name_requested_at: timestampSchema.optional(),
  pull_rules: pullRulesSchema.optional(),
  /** BUILD only: its tags are also names of images. */
  names_images: z.boolean().optional(),
  template_spec_fingerprint: shortTextSchema.optional(),
  source_image_ref: textSchema.optional(),
  source_image_digest: shortTextSchema.optional(),
  /** Digest of the index that the image's reference named, whose signature counts in a redo. */
  source_index_digest: shortTextSchema.optional(),
  writable_layer_size: shortTextSchema.optional(),
  instance_type: shortTextSchema,
  network_type: shortTextSchema.optional(),
  status: z.enum(JOB_STATUSES),
  phase: z.enum(JOB_PHASES),
  progress: z.number().min(0).max(100),
  error_message: z.string(),
  error_code: shortTextSchema.optional(),
  /** A problem that did not stop the job. */
  warning: textSchema.optional(),
  expected_node_count: z.number().int().nonnegative(),
  ready_node_count: z.number().int().nonnegative(),
  failed_node_count: z.number().int().nonnegative(),
  template_status: shortTextSchema.optional(),
  artifact_status: shortTextSchema.optional(),
  /** Operations on snapshots only: the sandbox, and its node, which carries the operation out. */
  sandbox_id: shortTextSchema.optional(),
  node_id: shortTextSchema.optional(),
  display_name: shortTextSchema.optional(),
  /** Deliveries only: the requested nodes, empty for all. `target_nodes` receive the snapshot. */
  asked_nodes: z.array(shortTextSchema).optional(),
  /** Nodes that cannot receive it, when all nodes were requested. */
  skipped_nodes: z.array(z.object({ node_id: shortTextSchema, reason: textSchema })).optional(),
  /** Snapshots and commits only: `filesystem` leaves out the sandbox's memory. */
  snapshot_mode: shortTextSchema.optional(),
  /** Commits only: the request's options for storage, which `commit` lacks. */
  commit_storage: storageRequestSchema.optional(),
  /** Snapshots only: the number of nodes that should hold it. */
  snapshot_copies: z.number().int().positive().optional(),
  snapshot_expire_after_s: z.number().int().positive().optional(),
  snapshot_owner: managingClientSchema.optional(),
  /** Rollbacks only: the sandbox's generation afterwards. */
  sandbox_gen: z.number().int().nonnegative().optional(),
  /** Rollbacks only: the snapshot or template that the sandbox was started from before. */
  from_id: shortTextSchema.optional(),
  /** COMMIT only: the request. Read it with `parseCommitRequest`. */
  commit: z.record(z.string(), z.unknown()).optional(),
  /** BUILD and its redo only: the request. Read it with `parseStoredBuild`. */
  build: z.record(z.string(), z.unknown()).optional(),
  /** The request without its password, for comparing and resuming. */
  request: createFromImageSchema.partial().optional(),
  /** IMPORT and prepared requests only: the template, and the nodes that may hold it. */
  definition: z.record(z.string(), z.unknown()).optional(),
  import_scope: z.array(shortTextSchema).optional(),
  /** IMPORT only: the template is on demand, with this many copies. */
  import_copies: z.number().int().positive().optional(),
  cancel_requested: z.boolean().optional(),
  /** The caller that cancelled it. */
  cancelled_by: shortTextSchema.optional(),
  /** The node that received the request: only its memory has the registry credentials. */
  submitted_to: shortTextSchema.optional(),
  /** The node that works on it, and the epoch of its leadership. */
  worked_by: shortTextSchema.optional(),
  epoch: z.number().int().nonnegative().optional(),
  /** All nodes that have worked on it. Each keeps its own lines of the log. */
  workers: z.array(shortTextSchema).optional(),
  /** Nodes that had too little disk space for the build. */
  no_room_on: z.array(shortTextSchema).optional(),
  /** Runs that its project's suspensions have ended. They do not count as failed attempts. */
  suspended_runs: z.number().int().optional(),
  trace_id: traceIdSchema.optional(),
  /** The job's span, to which every node adds its own. */
  trace: spanContextSchema.optional(),
  /** How often a daemon has started or resumed the job. */
  runs: z.number().int().nonnegative(),
  phases: z.array(
    z.object({
      phase: z.enum(JOB_PHASES),
      started_at: timestampSchema,
      ended_at: timestampSchema.optional(),
    }),
  ),
  /** Time that counted for its deadline, when it last entered a phase. */
  worked_ms: z.number().nonnegative().optional(),
  deadline_at: timestampSchema.describe(
    "when an unfinished job fails; time that the job spends waiting postpones the failure",
  ),
  created_at: timestampSchema,
  updated_at: timestampSchema,
  ended_at: timestampSchema.optional(),
});
export type JobRecord = z.infer<typeof jobRecordSchema>;

const registryWaitSchema = z
  .object({ registry: textSchema, retry_at: timestampSchema })
  .optional()
  .describe("present while the job waits for a registry that limits requests");

// Not an enum, so that a new reason makes no member's progress unreadable.
const waitingForSchema = shortTextSchema
  .optional()
  .describe(`what the job waits for: ${WAIT_REASONS.join(", ")}; \`note\` has the details`);

export const jobProgressSchema = z.looseObject({
  job_id: shortTextSchema,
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
  waiting_for: waitingForSchema,
  registry_wait: registryWaitSchema,
});
export type JobProgress = z.infer<typeof jobProgressSchema>;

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
    waiting_for: waitingForSchema,
    registry_wait: registryWaitSchema,
    artifact_digest: z.string(),
  });
export type JobInfo = z.infer<typeof jobInfoSchema>;
