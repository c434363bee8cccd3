/**
 * Brings related builds to one node, which has their cached steps. The leader of a template builds
 * it, and a template's id decides which node leads, so the choice of the id places a build.
 */
import {
  LIMITS,
  type ReservedBuild,
  type StoredBuild,
  candidateOrder,
  newTemplateId,
  qualifiedName,
  rendezvousWeight,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { listActiveJobs } from "../records/records.ts";

/** One id in N suits a given node of N, so all attempts fail less than once in 10^8 builds. */
const MAX_ATTEMPTS_PER_NODE = 20;

/** The request of a build, which has no stages yet if the build is only reserved. */
export type PlacedBuild = ReservedBuild & Partial<Pick<StoredBuild, "stages">>;

/**
 * Builds that differ in their first command cannot share the result of any command after it. The
 * name stands in for steps that are still to come.
 */
function toPlacementKey({ stages, display_name, tags }: PlacedBuild): string | undefined {
  if (stages === undefined) return display_name ?? tags?.[0];
  const first = stages.flatMap(({ steps }) => steps).find((step) => step.type === "run");
  return first?.words.join(" ");
}

/** Passes over nodes at which the build would wait, so that many related builds use many nodes. */
function findBuilder(
  { records }: NodeDeps<"records">,
  key: string,
  candidates: readonly string[],
): string | undefined {
  const counts = new Map<string | undefined, number>();
  for (const job of listActiveJobs(records)) {
    if (job.operation !== "BUILD") continue;
    const nodeId = job.worked_by || candidateOrder(job.template_id, candidates)[0];
    counts.set(nodeId, (counts.get(nodeId) ?? 0) + 1);
  }
  const isFree = (nodeId: string) => (counts.get(nodeId) ?? 0) < LIMITS.concurrentBuilds;
  return candidateOrder(key, candidates).find(isFree);
}

/** Stops at the first node with more weight, because sorting all nodes for each id would be slow. */
function isFirstCandidate(nodeId: string, key: string, candidates: readonly string[]): boolean {
  const weight = rendezvousWeight(key, nodeId);
  return candidates.every((other) => rendezvousWeight(key, other) <= weight);
}

/** Returns a new id. The id is random if the build runs no command, or if all nodes are busy. */
export function newBuildTemplateId(
  deps: NodeDeps<"nodes" | "random" | "records">,
  project: string | undefined,
  build: PlacedBuild,
): string {
  const key = toPlacementKey(build);
  const candidates = deps.nodes
    .all()
    .filter(({ healthy, drained }) => healthy && !drained)
    .map(({ node_id }) => node_id);
  let id = newTemplateId(deps.random);
  if (key === undefined || candidates.length < 2) return id;
  const builder = findBuilder(deps, qualifiedName(project, key), candidates);
  if (builder === undefined) return id;
  for (let attempt = 1; attempt < MAX_ATTEMPTS_PER_NODE * candidates.length; attempt++) {
    if (isFirstCandidate(builder, id, candidates)) break;
    id = newTemplateId(deps.random);
  }
  return id;
}
