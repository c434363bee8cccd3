/** Keeps a job to the image that was resolved for the job, wherever the image's tag points later. */
import {
  type ImageSource,
  type JobRecord,
  type ManifestDocument,
  isRegistryImage,
} from "../../../domain/index.ts";

export interface ResolvedSourceDeps {
  readonly source: ImageSource;
  /** Requests a manifest from the node that received the job's request. Never fails. */
  readonly fetchManifest: (job: JobRecord, key: string) => Promise<ManifestDocument | undefined>;
}

/**
 * What a run has resolved precedes what the request has found, because the job's artifact is of that
 * image. A build has the digests of its stages in its own request.
 */
function findDigest(job: JobRecord, reference: string): string | undefined {
  if (reference !== job.request?.source_image_ref || !isRegistryImage(reference)) return undefined;
  return job.source_index_digest ?? job.source_image_digest ?? job.image?.digest;
}

/** @param readJob returns the job's current record */
export const toResolvedSource = (
  { source, fetchManifest }: ResolvedSourceDeps,
  readJob: () => JobRecord,
): ImageSource => ({
  resolve: (reference, options) =>
    source.resolve(reference, {
      ...options,
      digest: findDigest(readJob(), reference),
      // A later run usually follows the death of a node, which may still count as up.
      fetchManifest: async (key) =>
        readJob().runs > 1 ? undefined : fetchManifest(readJob(), key),
    }),
});
