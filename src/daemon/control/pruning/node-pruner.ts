/** This node's part of pruning: removes its files, and measures the space that has become free. */
import { AppError, slices } from "../../../domain/index.ts";
import type { Cleanup } from "../artifacts/cleanup.ts";
import type { ArtifactHolds } from "../artifacts/holds.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Pins } from "../disk/pins.ts";
import type { NodePruner } from "../disk/prune-methods.ts";
import { listCachedSteps, pruneCachedSteps, type CachedStepDeps } from "./cached-steps.ts";
import { listFiles, measureFreed } from "./file-space.ts";

interface NodePrunerDeps
  extends CachedStepDeps, NodeDeps<"catalog" | "records" | "store" | "catchUp"> {
  readonly cleanup: Pick<Cleanup, "advance" | "release">;
  readonly artifactHolds: Pick<ArtifactHolds, "list">;
  readonly pins: Pick<Pins, "refresh">;
  readonly whyOutOfTouch: () => string;
  /** The folders from which pruning removes files. */
  readonly measuredDirs: readonly string[];
  /** Removes the layers and chunks that nothing uses any more. */
  readonly collectFiles: () => Promise<void>;
}

const SETTLE_MS = 5_000;
const POLL_MS = 100;
const RELEASES_AT_ONCE = 8;

export function createNodePruner(deps: NodePrunerDeps): NodePruner {
  const { nodeId, clock, catalog, records, store, cleanup, cache } = deps;

  /** Gives up after a while: a sandbox may keep the replica of a deleted template for long. */
  const settle = async (isSettled: () => boolean): Promise<void> => {
    await deps.catchUp();
    const end = clock.monotonic() + SETTLE_MS;
    while (!isSettled() && clock.monotonic() < end) await clock.sleep(POLL_MS);
  };
  const hasDeletedReplica = () =>
    [...catalog.list("replica", { owner: nodeId })].some(({ id }) => !records.get("template", id));
  const release = async (id: string): Promise<void> => {
    await cleanup.advance(id, { endsGrace: true });
    await cleanup.release(id);
  };

  return {
    cached_steps: async ({ project }) => ({ steps: await listCachedSteps(deps, project) }),
    async prepare_prune() {
      await settle(() => deps.whyOutOfTouch() === "" && !hasDeletedReplica());
      return { held: deps.artifactHolds.list() };
    },
    async prune({ project, artifact_ids, build_cache }) {
      const before = await listFiles(deps.measuredDirs);
      await settle(() => deps.whyOutOfTouch() === "");
      const obstacle = deps.whyOutOfTouch();
      if (obstacle !== "") throw new AppError("wrong_status", `nothing is removed: ${obstacle}`);
      const steps = build_cache ? await pruneCachedSteps(deps, project, build_cache) : [];
      await deps.pins.refresh();
      const named = new Set(artifact_ids);
      // An artifact that was released earlier may have waited only for the removed steps.
      const due = store
        .inventory()
        .map(({ artifact }) => artifact.artifact_id)
        .filter((id) => named.has(id) || records.get("artifact", id)?.status === "CLEANUP_PENDING");
      for (const some of slices(due, RELEASES_AT_ONCE)) await Promise.all(some.map(release));
      // A project must not keep the collectors busy with requests that delete nothing.
      if (project === undefined || steps.length + named.size > 0) await deps.collectFiles();
      const parents = cache
        .list()
        .flatMap((stepResult) => (stepResult.project === project && stepResult.parent) || []);
      return {
        steps,
        freed_bytes: measureFreed(before, await listFiles(deps.measuredDirs)),
        cached_parents: [...new Set(parents)],
      };
    },
  };
}
