/** Responses of garbage collection: why something is kept or missing, and what would be removed. */
import { z } from "zod";
import { ARTIFACT_STATUSES } from "../records/artifact.ts";
import { evictionSchema } from "../node/eviction.ts";

const text = z.string();
const bytes = z.number().nonnegative();

export const artifactReferenceSchema = z.object({
  kind: z.enum(["template", "snapshot", "job"]),
  id: text,
  status: text,
  why: text,
});

export const artifactWhySchema = z.object({
  artifact_id: text,
  status: z.enum(ARTIFACT_STATUSES),
  /** The reason in one line. */
  why: text,
  references: z.array(artifactReferenceSchema),
  unreferenced_at: text.optional(),
  /** When it is removed, or checked again if it is in use. */
  kept_until: text,
  nodes: z.array(
    z.object({
      node_id: text,
      /** False when the node was removed from the cluster. Its copy does not count. */
      is_member: z.boolean(),
      healthy: z.boolean(),
      holding: z.enum(["complete", "partial", "none"]),
      size_bytes: bytes,
      /** The node has begun to remove its copy. */
      is_removing: z.boolean(),
      replicas: z.array(text),
      runtime_ref_count: z.number().int().nonnegative(),
      /** Some of the sandboxes that run on it. */
      sandboxes: z.array(text),
    }),
  ),
});
export type ArtifactWhy = z.infer<typeof artifactWhySchema>;

export const templateWhySchema = z.object({
  template_id: text,
  kind: z.enum(["template", "snapshot"]),
  status: text,
  last_error: text,
  artifact_id: text,
  artifact_status: text,
  /** References that prevent its deletion. */
  references: z.array(z.object({ kind: z.enum(["job", "sandbox"]), id: text, node_id: text })),
  /** Nodes that did not respond. Whatever they may hold counts as in use. */
  unanswered: z.array(z.object({ node_id: text, reason: text })),
  nodes: z.array(
    z.object({
      node_id: text,
      ready: z.boolean(),
      /** Blank when the replica is ready. */
      why: text,
      phase: text,
      error_message: text,
      healthy: z.boolean(),
      drained: z.boolean(),
      in_scope: z.boolean(),
      wanted: z.boolean(),
      driver: text,
      compat_status: text,
      storage_mode: text,
      free_bytes: bytes,
      holds_artifact: z.boolean(),
    }),
  ),
});
export type TemplateWhy = z.infer<typeof templateWhySchema>;

/** Files on a node that belong to no record, fact or row. */
export const orphanSchema = z.object({
  node_id: text,
  /** Relative to the node's data folder. */
  folder: text,
  name: text,
  /** Space on disk, without holes. */
  bytes,
  changed_at: text,
  /** When it is removed, unless it changes or gets an owner; far in the future when it is kept. */
  due_at: text,
  /** Why it is never removed automatically. `gc --remove` still removes it. */
  kept: text.optional(),
  removed: z.boolean(),
  /** Why removing it failed. */
  error: text.optional(),
});
export type Orphan = z.infer<typeof orphanSchema>;

/** Something that a node keeps but cannot use now, and what an operator can do about it. */
export const unusableSchema = z.object({
  node_id: text,
  /** `record`, `artifact`, `volume`, `files` or `folders`. */
  what: text,
  /** A record as `template/snap-1`, an artifact as its digest. */
  name: text,
  reason: text,
  advice: text,
});
export type Unusable = z.infer<typeof unusableSchema>;

/** Reclaimable space on one node. */
export const reclaimableSpaceSchema = z.object({
  orphans: z.array(orphanSchema),
  /** Absent in the response to a removal. */
  unusable: z.array(unusableSchema).optional(),
  evictions: z.array(evictionSchema),
  trimmed_bytes: z.number().nonnegative().optional(),
});
export type ReclaimableSpace = z.infer<typeof reclaimableSpaceSchema>;

export const gcReportSchema = z.object({
  dry_run: z.boolean(),
  /** False while this node is not in sync with the others: nothing is removed then. */
  in_touch: z.boolean(),
  /** Why nothing is removed; absent when nothing prevents it. */
  held_back: text.optional(),
  trimmed_bytes: z
    .number()
    .nonnegative()
    .optional()
    .describe("space of deleted files that was freed in sandboxes and volumes; absent if none"),
  items: z.array(
    z.object({
      artifact_id: text,
      status: z.enum(ARTIFACT_STATUSES),
      /** `none`: nothing to do yet: its grace period runs, or its copies are being removed. */
      step: z.enum(["none", "grace", "renew", "orphan", "release", "lost", "forget"]),
      why: text,
      /** The earliest time of its removal. */
      due_at: text,
      /** `bytes` is the space on disk, without holes. */
      nodes: z.array(z.object({ node_id: text, bytes })),
      /** Why an attempted step failed. */
      error: text.optional(),
    }),
  ),
  /** Space that would become free on each node. Bytes shared with other artifacts don't count. */
  nodes: z.array(z.object({ node_id: text, artifacts: z.number().int(), bytes })),
  bytes,
  /** Files without an owner, on all nodes. */
  orphans: z.array(orphanSchema),
  /** Files that nodes keep but cannot use now. */
  unusable: z.array(unusableSchema).optional(),
  /** Copies removed early, on nodes that are short of disk space. */
  evictions: z.array(evictionSchema),
  /** Nodes that did not report the contents of their disks. */
  unanswered: z.array(z.object({ node_id: text, reason: text })),
});
export type GcReport = z.infer<typeof gcReportSchema>;
