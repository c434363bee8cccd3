/** Deletes images and cached build steps, and has every node free their space at once. */
import {
  AppError,
  LIMITS,
  errorText,
  isAppError,
  isMarked,
  listVariantIds,
  maySeeTemplate,
  measureSharing,
  toPartedImage,
  type ArtifactRecord,
  type CallContext,
  type PruneReport,
  type PruningService,
  type RemovedImage,
  type TemplateService,
} from "../../../domain/index.ts";
import type { Cleanup } from "../artifacts/cleanup.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { DiskRpc } from "../disk/disk-rpc.ts";
import { sumBytes } from "./file-space.ts";

interface PruningDeps extends NodeDeps<
  "records" | "nodes" | "isUp" | "catchUp" | "projectSuspensions"
> {
  readonly templates: Pick<TemplateService, "getImage" | "removeImage">;
  readonly cleanup: Pick<Cleanup, "survey" | "advance">;
  readonly diskRpc: Pick<DiskRpc, "pruning">;
  readonly graceMs: number;
}

const SKIPPED = [
  "image_not_found",
  "template_not_found",
  "template_protected",
  "template_in_use",
  "template_attempt_in_progress",
] as const;

export function createPruningService(deps: PruningDeps): PruningService {
  const { pruning } = deps.diskRpc;
  return {
    async listBuildCache({ caller }) {
      const project = caller?.project;
      const { results, unanswered } = await askNodes(deps, project, (nodeId) =>
        pruning.call(nodeId, "cached_steps", { project }),
      );
      return { items: results.flatMap(({ steps }) => steps), unanswered };
    },
    async prune({ images: names = [], build_cache }, context) {
      const project = context.caller?.project;
      const { images, artifacts } = await deleteImages(deps, names, context);
      const prepared = await askNodes(deps, project, (id) => pruning.call(id, "prepare_prune", {}));
      await deps.catchUp();
      // A node that is silent now may be running an import, and objects by itself.
      const held = new Set(prepared.results.flatMap((result) => result.held));
      // The grace period lets an operator undo the deletions of others, so ending it needs `admin`.
      const takesAll =
        project === undefined && (context.caller === undefined || context.caller.role === "admin");
      const candidates = takesAll ? [...deps.records.list("artifact")] : artifacts;
      const artifact_ids = await markUnreferenced(
        deps,
        candidates.map(({ artifact_id }) => artifact_id).filter((id) => !held.has(id)),
      );
      const { results, unanswered } = await askNodes(deps, project, (nodeId) =>
        pruning.call(nodeId, "prune", { project, artifact_ids, build_cache }),
      );
      const steps = results.flatMap((result) => result.steps);
      const parents = new Set(results.flatMap((result) => result.cached_parents));
      const freed_bytes =
        project === undefined
          ? results.reduce((sum, result) => sum + result.freed_bytes, 0)
          : sumBytes(steps) + estimateFreed(deps, project, artifacts, parents);
      return { images, build_cache: steps, freed_bytes, unanswered };
    },
  };
}

/** A project gets no reasons, which may name the records and files of other projects. */
async function askNodes<T>(
  { nodes, isUp }: PruningDeps,
  project: string | undefined,
  ask: (nodeId: string) => Promise<T>,
) {
  const results: T[] = [];
  const unanswered: PruneReport["unanswered"] = [];
  const requests = nodes.all().map(async ({ node_id }) => {
    try {
      if (!isUp(node_id)) throw new AppError("peer_unreachable", "the node is down");
      results.push(await ask(node_id));
    } catch (error) {
      const reason = project === undefined ? errorText(error) : "the node is unavailable";
      unanswered.push({ node_id, reason });
    }
  });
  await Promise.all(requests);
  return { results, unanswered };
}

async function deleteImages(
  { templates, records, projectSuspensions }: PruningDeps,
  names: readonly string[],
  context: CallContext,
) {
  const images: RemovedImage[] = [];
  const artifacts: ArtifactRecord[] = [];
  for (const name of names) {
    try {
      const { template_id } = await templates.getImage(name, context);
      if (projectSuspensions?.isSuspended(records.get("template", template_id)) === true) continue;
      const own = [template_id, ...listVariantIds(records.get("template", template_id))].flatMap(
        (id) => records.get("artifact", records.get("template", id)?.artifact_id ?? "") ?? [],
      );
      images.push(await templates.removeImage(template_id, { all_names: true }, context));
      artifacts.push(...own);
    } catch (error) {
      if (!SKIPPED.some((code) => isAppError(error, code))) throw error;
    }
  }
  return { images, artifacts };
}

/** `artifact undelete` replaces the grace period by the period of an artifact in use. */
function isUndeleted(artifact: ArtifactRecord, graceMs: number): boolean {
  const keptMs = artifact.gc_deadline * 1_000 - Date.parse(artifact.unreferenced_at ?? "");
  return keptMs > Math.max(graceMs, LIMITS.artifactTtlMs / 2);
}

/**
 * Begins the grace period of the unreferenced artifacts among these. The nodes end only a period
 * that has begun, so a pull or build that renews an artifact in between keeps that artifact.
 */
async function markUnreferenced({ records, cleanup, graceMs }: PruningDeps, ids: string[]) {
  const references = await cleanup.survey();
  const marked: string[] = [];
  for (const id of ids.filter((id) => !references.has(id))) {
    const seen = records.get("artifact", id);
    if (seen && (!isMarked(seen) || seen.contested === true)) await cleanup.advance(id);
    const artifact = records.get("artifact", id);
    // Without a grace period the record is gone already, and its chunks still wait for collection.
    if (!artifact || (isMarked(artifact) && !isUndeleted(artifact, graceMs))) marked.push(id);
  }
  return marked;
}

/** Uses only what the project can see: a measurement would show whether others have equal data. */
function estimateFreed(
  { records }: PruningDeps,
  project: string,
  deleted: readonly ArtifactRecord[],
  cachedParents: ReadonlySet<string>,
): number {
  const kept = [
    ...[...records.list("template")]
      .filter((template) => maySeeTemplate({ project }, template))
      .flatMap(({ artifact_id = "" }) => records.get("artifact", artifact_id) ?? []),
    ...[...records.list("artifact")].filter(({ digest }) => cachedParents.has(digest)),
  ];
  const measure = (all: ArtifactRecord[]) => measureSharing(all.map(toPartedImage)).totalBytes;
  return measure([...kept, ...deleted]) - measure(kept);
}
