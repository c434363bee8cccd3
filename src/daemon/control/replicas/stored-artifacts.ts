/** Makes a file of the content store an artifact of this node, which then needs no second copy. */
import type { ArtifactRecord, CheckpointFiles } from "../../../domain/index.ts";
import { scratchFor } from "../artifacts/publish-file.ts";
import type { NodeDeps } from "../deps/node-deps.ts";

interface StoredArtifactDeps extends NodeDeps<"store" | "content" | "folders" | "facts"> {
  readonly files: Pick<CheckpointFiles, "manifest">;
}

/**
 * The memory of a commit lies over a base and a template's packs, which most nodes have.
 * @returns false if the node has no intact file with the artifact's digest
 */
export async function holdStored(
  deps: StoredArtifactDeps,
  artifact: ArtifactRecord,
  signal: AbortSignal,
): Promise<boolean> {
  const { store, content, folders, facts, files } = deps;
  const { artifact_id, digest } = artifact;
  const stored = content.find(digest);
  if (stored === undefined || content.isSuspect(digest)) return false;
  const path = await scratchFor(deps, artifact_id);
  try {
    // The collector may remove the file at any time before it has this link.
    const found = await folders
      .link(stored.path, path)
      .then(() => files.manifest({ path }, { signal }))
      .catch(() => signal.throwIfAborted());
    if (found?.digest !== digest) return false;
    const { sizeBytes: size_bytes } = await store.publish(path, found.manifest, { artifact });
    await facts.put("holding", artifact_id, { artifact_id, digest, size_bytes, complete: true });
    return true;
  } finally {
    await folders.remove(path);
  }
}
