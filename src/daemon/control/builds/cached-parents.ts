/**
 * Limits the root filesystems that only the build cache keeps on this node. A result of a few
 * kilobytes needs its whole parent, so the sizes of the results alone are no limit.
 */
import { measureSharing, toPartedImage, type ArtifactRecord } from "../../../domain/index.ts";
import type { Cleanup } from "../artifacts/cleanup.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { StepCache } from "./step-cache.ts";

export interface CachedParentDeps extends NodeDeps<"records" | "store"> {
  readonly cache: Pick<StepCache, "bytes" | "limitBytes" | "listParents" | "removeParent">;
  readonly cleanup: Pick<Cleanup, "recordedUses">;
}

interface Parent {
  readonly digest: string;
  /** The artifacts on this node that have these bytes. */
  readonly artifacts: readonly ArtifactRecord[];
}

/** Lists the parents that no replica, template or job needs here, the least recently used first. */
function listUnneeded({ cache, store, cleanup }: CachedParentDeps): Parent[] {
  const digests = cache.listParents();
  if (digests.length === 0) return [];
  const held = store.inventory().map(({ artifact }) => artifact);
  const byDigest = Map.groupBy(held, ({ digest }) => digest);
  const findUse = cleanup.recordedUses();
  return digests
    .map((digest) => ({ digest, artifacts: byDigest.get(digest) ?? [] }))
    .filter(({ artifacts }) =>
      artifacts.every((artifact) => findUse(artifact.artifact_id) === undefined),
    );
}

const measure = (parents: readonly Parent[]): number =>
  measureSharing(parents.flatMap(({ artifacts }) => artifacts.slice(0, 1).map(toPartedImage)))
    .totalBytes;

/**
 * Removes results until they and their unneeded parents fit into the cache. The last parent stays,
 * so that builds on an image that is larger than the cache still find their steps.
 * @returns whether results were removed
 */
export async function trimCachedParents(deps: CachedParentDeps): Promise<boolean> {
  const { cache } = deps;
  const parents = listUnneeded(deps);
  const count = parents.length;
  while (parents.length > 1 && cache.bytes + measure(parents) > cache.limitBytes) {
    await cache.removeParent(parents.shift()?.digest ?? "");
  }
  return parents.length < count;
}

/**
 * Removes the results whose parent waits for its removal.
 * @returns the artifacts that these results have kept
 */
export async function dropReleasedParents(deps: CachedParentDeps): Promise<string[]> {
  const isReleased = ({ artifact_id }: ArtifactRecord) =>
    deps.records.get("artifact", artifact_id)?.status === "CLEANUP_PENDING";
  const released = listUnneeded(deps).filter(({ artifacts }) => artifacts.every(isReleased));
  for (const { digest } of released) await deps.cache.removeParent(digest);
  return released.flatMap(({ artifacts }) => artifacts.map(({ artifact_id }) => artifact_id));
}
