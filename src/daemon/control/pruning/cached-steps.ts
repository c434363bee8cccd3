/** Lists and prunes this node's results of build steps, with the space that they really take. */
import type { CacheSelection, CachedStep } from "../../../domain/index.ts";
import type { StepCache, StepResult } from "../builds/step-cache.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { listFiles, listUnshared, sumBytes, type FileLink } from "./file-space.ts";

export interface CachedStepDeps extends NodeDeps<"nodeId" | "clock" | "content"> {
  readonly cache: Pick<StepCache, "load" | "list" | "isPinned" | "reclaim">;
}

interface Measured {
  readonly result: StepResult;
  readonly files: readonly FileLink[];
}

/** Lists each step after the steps that it was made from. */
async function measure(
  { cache, content }: CachedStepDeps,
  isOwn: (stepResult: StepResult) => boolean,
) {
  await cache.load();
  const measured: Measured[] = [];
  for (const result of cache.list().filter(isOwn)) {
    // The content store gives its own link up with the last owner's link.
    const files = (await listFiles([result.snapshot.dir])).map((file) => ({
      ...file,
      nlink: content.countUses(file),
    }));
    measured.push({ result, files });
  }
  return measured.sort((a, b) => a.result.path.length - b.result.path.length);
}

/** Counts only the files that nothing but these steps has. */
function describe({ nodeId, cache }: CachedStepDeps, steps: readonly Measured[]): CachedStep[] {
  const unshared = new Set(listUnshared(steps.flatMap(({ files }) => files)));
  return steps.map(({ result, files }) => ({
    id: result.id,
    node_id: nodeId,
    bytes: sumBytes(files.filter((file) => unshared.has(file))),
    in_use: cache.isPinned(result),
    used_at: new Date(result.used_ms).toISOString(),
  }));
}

export const listCachedSteps = async (deps: CachedStepDeps, project: string | undefined) =>
  describe(deps, await measure(deps, (dependency) => dependency.project === project));

/** Lists the steps that are left over when the most recently used steps have filled the bytes. */
function listBeyond(deps: CachedStepDeps, steps: readonly Measured[], bytes: number): Measured[] {
  const newest = steps.toSorted((a, b) => b.result.used_ms - a.result.used_ms);
  let total = 0;
  const first = describe(deps, newest).findIndex((step) => (total += step.bytes) >= bytes);
  return first < 0 ? [] : newest.slice(first);
}

/** @returns the removed steps */
export async function pruneCachedSteps(
  deps: CachedStepDeps,
  project: string | undefined,
  { ids, unused_s, keep_bytes = 0, all_projects = false }: CacheSelection,
): Promise<CachedStep[]> {
  const { cache, clock } = deps;
  const takesAll = all_projects && project === undefined;
  const steps = await measure(deps, (dependency) => takesAll || dependency.project === project);
  const due = new Set(listBeyond(deps, steps, keep_bytes).map(({ result }) => result.id));
  const named = ids === undefined ? due : new Set(ids);
  const latestMs = unused_s ? clock.now() - unused_s * 1_000 : Infinity;
  await cache.reclaim(
    Infinity,
    ({ id, used_ms }) => due.has(id) && named.has(id) && used_ms <= latestMs,
  );
  const left = new Set(cache.list().map(({ id }) => id));
  return describe(
    deps,
    steps.filter(({ result }) => !left.has(result.id)),
  );
}
