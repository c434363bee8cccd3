/** Schemas of a job's record, of its progress fact, and of its API view. */
import { z } from "zod";
import { JOB_OPERATIONS, JOB_PHASES, JOB_STATUSES } from "./job.ts";
import { spanContextSchema, traceIdSchema } from "../base/tracing.ts";
import { text, shortText, rfc3339 } from "../base/schema-fields.ts";
import { createFromImageSchema } from "./request-schema.ts";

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
