/** Shows what the bucket lacks, and releases the data of other clusters. */
import {
  AppError,
  MAX_LISTED_PENDING,
  NO_BUCKET,
  isAppError,
  type BucketService,
  type BucketStatus,
} from "../../../domain/index.ts";
import { forAll, type EncryptedBucket } from "./encrypted-bucket.ts";
import type { Entries } from "./entries.ts";
import { COLLECTION, UPLOADS, folderOf } from "./layout.ts";
import type { Uploads } from "./uploads.ts";

export interface BucketServiceDeps {
  readonly url: string;
  readonly bucket: EncryptedBucket;
  readonly entries: Entries;
  readonly uploads: Pick<Uploads, "explain">;
  readonly ownFolder: () => Promise<string>;
}

export function createBucketService(deps: BucketServiceDeps): BucketService {
  const { url, bucket, entries, uploads, ownFolder } = deps;

  const inspect = async (): Promise<Omit<BucketStatus, "url" | "key_id">> => {
    await entries.refresh();
    const { total, lacking } = await uploads.explain();
    const counts = new Map<string, number>();
    for (const id of entries.listing.all().map(folderOf)) counts.set(id, (counts.get(id) ?? 0) + 1);
    counts.delete(await ownFolder());
    return {
      stored_count: total - lacking.length,
      pending_count: lacking.length,
      pending: lacking
        .slice(0, MAX_LISTED_PENDING)
        .map(({ item: { kind, id }, reason }) => ({ kind, id, reason })),
      other_clusters: [...counts].map(([id, entry_count]) => ({ id, entry_count })),
    };
  };

  return {
    async status() {
      const found = await inspect().catch((error: unknown) => {
        if (!isAppError(error, "bucket_unavailable")) throw error;
        return { problem: bucket.problem ?? error.message };
      });
      return { ...NO_BUCKET, ...found, url, key_id: bucket.key?.id ?? "" };
    },
    async release(id, { acceptDataLoss }) {
      const { other_clusters, pending_count } = await inspect();
      if (!other_clusters.some((other) => other.id === id)) {
        throw new AppError("not_found", `the bucket has no other cluster ${JSON.stringify(id)}`);
      }
      if (pending_count > 0 && !acceptDataLoss) {
        throw new AppError(
          "data_would_be_lost",
          `${pending_count} of this cluster's images, snapshots and checkpoints are not in the ` +
            `bucket yet, and may depend on the data of ${id}: wait, or accept the loss ` +
            "(--accept-data-loss, accept_data_loss)",
        );
      }
      const names = entries.listing.all().filter((name) => folderOf(name) === id);
      const announced = await bucket.list(`${UPLOADS}${id}/`);
      await forAll([COLLECTION + id, ...announced], (name) => bucket.remove(name));
      await forAll(names, (name) => entries.remove(name));
    },
  };
}
