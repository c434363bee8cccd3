import type { ArtifactRecord, ArtifactStore } from "../../../domain/index.ts";

export type SizeStore = Pick<ArtifactStore, "diskBytes" | "findDigest">;

/**
 * Returns the size of an artifact that this node holds. For a packed image, the store measures only
 * the chunks that no other image has, which would tell a project of the content of other projects.
 */
export function findHeldBytes(
  store: SizeStore,
  { digest, data_bytes }: Pick<ArtifactRecord, "digest" | "data_bytes">,
) {
  if (digest === "") return undefined;
  return store.findDigest(digest)?.isPacked === true ? data_bytes : store.diskBytes(digest);
}
