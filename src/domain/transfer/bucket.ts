/** The optional S3 bucket, as the swarm and the API see it. docs/operate/bucket.md describes it. */
import { z } from "zod";
import type { ChunkManifest } from "../base/chunk-manifest.ts";

/** The bucket as a holder of chunks. */
export interface BucketChunks {
  /** Reports whether the bucket had the file when this node last listed it. */
  has(digest: string): boolean;
  /** Verified against the digest. @throws AppError bucket_unavailable, artifact_corrupt, … */
  manifest(digest: string): Promise<ChunkManifest>;
  /**
   * Reads verified chunks. Consecutive ones share a request.
   * @throws AppError bucket_unavailable, artifact_source_missing, artifact_corrupt
   */
  read(digest: string, indexes: readonly number[]): Promise<Uint8Array[]>;
}

export const BUCKET_KINDS = ["image", "snapshot", "checkpoint"] as const;

export const MAX_LISTED_PENDING = 1_000;

const count = z.number().int().nonnegative();

export const bucketStatusSchema = z.object({
  url: z
    .string()
    .describe("the bucket's URL with the prefix; blank if the responding node has no bucket"),
  key_id: z.string().describe("identifies the key without revealing it; blank if it is unknown"),
  problem: z
    .string()
    .optional()
    .describe("why the bucket cannot be used; the other fields are then empty"),
  stored_count: count.describe(
    "number of images, snapshots and checkpoints that are in use and stored in the bucket",
  ),
  pending_count: count,
  pending: z
    .array(
      z.object({
        kind: z.enum(BUCKET_KINDS),
        id: z
          .string()
          .describe("for an image: the id of a template or snapshot that uses the image"),
        reason: z.string(),
      }),
    )
    .describe(`what is not in the bucket yet; at most ${MAX_LISTED_PENDING}`),
  other_clusters: z
    .array(z.object({ id: z.string(), entry_count: count }))
    .describe(
      "other clusters that have used the bucket with the same key, such as a lost cluster; " +
        "their data stays until it is released",
    ),
});
export type BucketStatus = z.infer<typeof bucketStatusSchema>;

export const NO_BUCKET: BucketStatus = {
  url: "",
  key_id: "",
  stored_count: 0,
  pending_count: 0,
  pending: [],
  other_clusters: [],
};

export interface BucketService {
  /** Lists the bucket now. */
  status(): Promise<BucketStatus>;
  /**
   * Removes another cluster's entries, so that data which only they name is collected.
   * @throws AppError bucket_unavailable, not_found, data_would_be_lost
   */
  release(id: string, options: { readonly acceptDataLoss: boolean }): Promise<void>;
}
