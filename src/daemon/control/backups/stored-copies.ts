/** Lets a restore link the files that the node has already, so that equal files take space once. */
import type { CheckpointFiles } from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";

export interface StoredCopyDeps extends NodeDeps<"content"> {
  readonly checkpointFiles: Pick<CheckpointFiles, "link" | "verify">;
}

/** Links the content store's file with that digest to `path`. @returns false without an intact file */
export async function linkStored(
  { content, checkpointFiles }: StoredCopyDeps,
  digest: string,
  path: string,
): Promise<boolean> {
  const stored = content.find(digest);
  if (stored === undefined) return false;
  const { signal } = new AbortController();
  // The collector may remove the file meanwhile.
  const isIntact = await checkpointFiles
    .verify(stored, { signal, isFresh: content.isSuspect(digest) })
    .catch(() => false);
  return isIntact && checkpointFiles.link(stored.path, path);
}
