/** Requests and responses of pruning, which frees space without waiting for a grace period. */
import { z } from "zod";
import { removedImageSchema } from "../template/image-template.ts";

const bytes = z.number().nonnegative();
const unanswered = z
  .array(z.object({ node_id: z.string(), reason: z.string() }))
  .describe("the nodes that are missing from this result");

export const cachedStepSchema = z.object({
  id: z.string(),
  node_id: z.string(),
  bytes: bytes.describe(
    "disk space of the step; a file that several steps share counts for the earliest step",
  ),
  in_use: z.boolean().describe("a running build needs the step"),
  used_at: z.string(),
});
export type CachedStep = z.infer<typeof cachedStepSchema>;

export const buildCacheSchema = z.object({ items: z.array(cachedStepSchema), unanswered });
export type BuildCache = z.infer<typeof buildCacheSchema>;

export const cacheSelectionSchema = z.strictObject({
  ids: z.array(z.string().max(64)).optional().describe("only these steps"),
  unused_s: z
    .number()
    .nonnegative()
    .optional()
    .describe("only steps that have been unused for this many seconds"),
  keep_bytes: bytes.optional().describe("each node keeps its most recent steps up to this size"),
  all_projects: z
    .boolean()
    .optional()
    .describe("also the steps of projects; a project's token reaches only its own steps"),
});
export type CacheSelection = z.infer<typeof cacheSelectionSchema>;

export const pruneRequestSchema = z.strictObject({
  images: z
    .array(z.string().min(1).max(1_024))
    .optional()
    .describe("template ids of images to delete; missing, protected and used images are skipped"),
  build_cache: cacheSelectionSchema.optional().describe("also removes these cached build steps"),
});
export type PruneRequest = z.infer<typeof pruneRequestSchema>;

export const pruneReportSchema = z.object({
  images: z.array(removedImageSchema),
  build_cache: z.array(cachedStepSchema),
  freed_bytes: bytes.describe(
    "the space that has become free on all nodes; for a project's token, the size of the data " +
      "that the project no longer has, even if another project has equal data",
  ),
  unanswered,
});
export type PruneReport = z.infer<typeof pruneReportSchema>;
