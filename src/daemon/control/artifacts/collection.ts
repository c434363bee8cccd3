/** Runs garbage collection on request, and explains what is removed and what is kept. */
import {
  AppError,
  type ArtifactRecord,
  type ArtifactSight,
  type ArtifactWhy,
  type Catalog,
  type GcReport,
  type RefsFact,
  SCANNED_PER_TURN,
  type TemplateRecord,
  type TemplateWhy,
  describeUnrun,
  effectiveCompat,
  errorText,
  explainArtifact,
  explainReplica,
  explainStep,
  gcStep,
  getArchitecture,
  inScope,
  isActiveJob,
  keptUntil,
  runsArchitecture,
  slicesInTurns,
  sumParts,
  takesAway,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Cleanup } from "./cleanup.ts";
import type { DiskRpc } from "../disk/disk-rpc.ts";
import type { ClusterRefs } from "../refs/ref-rpc.ts";

export interface CollectionDeps extends NodeDeps<"clock" | "catalog" | "records" | "nodes"> {
  readonly cleanup: Cleanup;
  readonly clusterRefs: Pick<ClusterRefs, "find">;
  readonly diskRpc: Pick<DiskRpc, "reclaimable">;
  /** Reason why this node may lack references that other nodes know; blank if it is up to date. */
  readonly whyOutOfTouch: () => string;
}

export interface Collection {
  /** @throws AppError artifact_not_found */
  whyArtifact(artifactId: string): Promise<ArtifactWhy>;
  whyTemplate(template: TemplateRecord): Promise<TemplateWhy>;
  /**
   * Takes every due step from this node; with `dryRun` it only lists them. With `remove`, it
   * removes only the named file, on every node that has it.
   * @throws AppError artifact_not_found when no node can remove anything of that name
   */
  collect(options: { dryRun: boolean; remove?: string }): Promise<GcReport>;
}

type Item = GcReport["items"][number];
interface Seen {
  readonly artifact: ArtifactRecord;
  readonly sight: ArtifactSight;
}

const time = (unixSeconds: number) => new Date(unixSeconds * 1_000).toISOString();

export function createCollection(deps: CollectionDeps): Collection {
  const { records, cleanup } = deps;
  const whyArtifact: Collection["whyArtifact"] = async (artifactId) => {
    const artifact = records.get("artifact", artifactId);
    if (artifact === undefined) {
      throw new AppError("artifact_not_found", `artifact ${JSON.stringify(artifactId)} not found`);
    }
    const sight = cleanup.sight(artifact, (await cleanup.survey()).get(artifactId));
    return {
      artifact_id: artifactId,
      status: artifact.status,
      why: explainArtifact(artifact, sight),
      references: [...sight.references],
      ...(artifact.unreferenced_at === undefined
        ? {}
        : { unreferenced_at: artifact.unreferenced_at }),
      kept_until: time(keptUntil(artifact, sight)),
      nodes: await nodesOfArtifact(deps, artifact),
    };
  };

  const collect: Collection["collect"] = async ({ dryRun, remove }) => {
    if (remove !== undefined) return removeNamed(deps, remove);
    const references = await cleanup.survey();
    const heldBack = deps.whyOutOfTouch();
    const isInTouch = heldBack === "";
    const seen = [...records.list("artifact")].map((artifact) => ({
      artifact,
      sight: cleanup.sight(artifact, references.get(artifact.artifact_id)),
    }));
    const byDigest = Map.groupBy(seen, ({ artifact }) => artifact.digest);
    const countFreed = createFreedCounter(deps.catalog, seen);
    const items: Item[] = [];
    for (const observation of seen) {
      const item = toItem(deps.catalog, observation, byDigest, countFreed);
      if (item === undefined) continue;
      const mayStep = item.step !== "none" && (isInTouch || !takesAway(item.step));
      items.push(dryRun || !mayStep ? item : await carryOut(item));
    }
    const byNode = new Map<string, { node_id: string; artifacts: number; bytes: number }>();
    for (const { node_id, bytes } of items.flatMap(({ nodes }) => nodes)) {
      const sum = byNode.get(node_id) ?? { node_id, artifacts: 0, bytes: 0 };
      byNode.set(node_id, { node_id, artifacts: sum.artifacts + 1, bytes: sum.bytes + bytes });
    }
    const nodes = [...byNode.values()].sort((a, b) => (a.node_id < b.node_id ? -1 : 1));
    const bytes = nodes.reduce((sum, node) => sum + node.bytes, 0);
    const why = isInTouch ? {} : { held_back: heldBack };
    const report = { dry_run: dryRun, in_touch: isInTouch, ...why, items, nodes, bytes };
    return { ...report, ...(await findReclaimable(deps, !dryRun)) };
  };

  /** Continues with the other artifacts when one fails. */
  const carryOut = async (item: Item): Promise<Item> => {
    try {
      await cleanup.release(item.artifact_id);
      return item;
    } catch (error) {
      return { ...item, error: errorText(error) };
    }
  };

  return { whyArtifact, collect, whyTemplate: (template) => whyTemplate(deps, template) };
}

async function removeNamed(deps: CollectionDeps, name: string): Promise<GcReport> {
  const found = await findReclaimable(deps, false, name);
  const { orphans, unanswered } = found;
  if (orphans.length === 0 && unanswered.length === 0) {
    throw new AppError(
      "artifact_not_found",
      `${name}: no node has anything removable of that name; ` +
        "`templatecenter gc --dry-run` lists what can be removed",
    );
  }
  const report = {
    dry_run: false,
    in_touch: deps.whyOutOfTouch() === "",
    items: [],
    nodes: [],
    bytes: 0,
  };
  return { ...report, ...found };
}

/**
 * Queries all nodes for unneeded files. `sweep` removes the orphans that are due, `remove` the
 * named one.
 */
async function findReclaimable(
  { nodes, diskRpc }: CollectionDeps,
  sweep: boolean,
  remove?: string,
): Promise<Pick<GcReport, "orphans" | "unusable" | "evictions" | "unanswered" | "trimmed_bytes">> {
  const names = nodes.all().map(({ node_id }) => node_id);
  const settled = await Promise.allSettled(
    names.map((name) => diskRpc.reclaimable(name, sweep, remove)),
  );
  const found = settled.flatMap((result) => (result.status === "fulfilled" ? [result.value] : []));
  const trimmed_bytes = found.reduce((sum, report) => sum + (report.trimmed_bytes ?? 0), 0);
  return {
    ...(trimmed_bytes > 0 && { trimmed_bytes }),
    orphans: found.flatMap(({ orphans }) => orphans),
    unusable: found.flatMap(({ unusable = [] }) => unusable),
    evictions: found.flatMap(({ evictions }) => evictions),
    unanswered: settled.flatMap((result, at) =>
      result.status === "rejected"
        ? [{ node_id: names[at] ?? "", reason: errorText(result.reason) }]
        : [],
    ),
  };
}

const isUnneeded = ({ sight }: Seen): boolean => sight.references.length === 0 && !sight.isBuilding;

/** The result counts each part of an image once for a node, and not if another image keeps it. */
function createFreedCounter(catalog: Catalog, seen: readonly Seen[]) {
  const counted = new Set<string>();
  const count = (nodeId: string, artifact: ArtifactRecord): number => {
    const { parts, data_bytes: bytes } = artifact;
    if (parts === undefined) return bytes;
    const freed = sumParts({ bytes, parts }, (key) => !counted.has(`${nodeId} ${key}`));
    for (const { key } of parts) counted.add(`${nodeId} ${key}`);
    return freed;
  };
  for (const observed of seen.some(isUnneeded) ? seen : []) {
    if (observed.artifact.parts === undefined || isUnneeded(observed)) continue;
    for (const { owner, value } of catalog.list("holding", { id: observed.artifact.artifact_id }))
      if (value !== undefined) count(owner, observed.artifact);
  }
  return count;
}

/** Describes the artifact's collection, or returns undefined if the artifact is in use. */
function toItem(
  catalog: Catalog,
  seen: Seen,
  byDigest: ReadonlyMap<string, readonly Seen[]>,
  countFreed: ReturnType<typeof createFreedCounter>,
): Item | undefined {
  const { artifact, sight } = seen;
  const step = gcStep(artifact, sight);
  const isGoing = isUnneeded(seen);
  if (step === "none" && !isGoing) return undefined;
  const holdings = isGoing ? [...catalog.list("holding", { id: artifact.artifact_id })] : [];
  return {
    artifact_id: artifact.artifact_id,
    status: artifact.status,
    step,
    why: explainStep(step, artifact, sight),
    due_at: time(keptUntil(artifact, sight)),
    nodes: holdings.flatMap(({ owner, value }) => {
      // Shared bytes stay with the other artifact, or are counted there.
      const isShared = (byDigest.get(value?.digest ?? "") ?? []).some(
        ({ artifact: other, sight: { references } }) =>
          (references.length > 0 || other.artifact_id < artifact.artifact_id) &&
          catalog.get(owner, "holding", other.artifact_id)?.value !== undefined,
      );
      return [{ node_id: owner, bytes: isShared ? 0 : countFreed(owner, artifact) }];
    }),
  };
}

/** Finds the replicas made of an artifact and the refs of their templates, both by node. */
async function usesOfArtifact({ catalog, clock }: CollectionDeps, artifactId: string) {
  const replicas = new Map<string, string[]>();
  const refs = new Map<string, RefsFact[]>();
  const add = <T>(lists: Map<string, T[]>, node: string, item: T): void => {
    if (lists.get(node)?.push(item) === undefined) lists.set(node, [item]);
  };
  let latest = "";
  for await (const some of slicesInTurns(clock, catalog.list("replica"), 4 * SCANNED_PER_TURN)) {
    for (const { id, owner, value } of some) {
      if (value?.artifact_id !== artifactId) continue;
      add(replicas, owner, id);
      // The replicas of a template come one after the other.
      if (id === latest) continue;
      latest = id;
      for (const fact of catalog.list("refs", { id })) {
        if (fact.value !== undefined) add(refs, fact.owner, fact.value);
      }
    }
  }
  return { replicas, refs };
}

async function nodesOfArtifact(
  deps: CollectionDeps,
  artifact: ArtifactRecord,
): Promise<ArtifactWhy["nodes"]> {
  const { catalog, nodes } = deps;
  const id = artifact.artifact_id;
  const { replicas, refs } = await usesOfArtifact(deps, id);
  const holdings = new Map(
    [...catalog.list("holding", { id })].map(({ owner, value }) => [owner, value]),
  );
  const names = new Set([...holdings.keys(), ...replicas.keys(), ...refs.keys()]);
  return [...names].sort().map((node_id) => {
    const held = holdings.get(node_id);
    const own = refs.get(node_id) ?? [];
    return {
      node_id,
      is_member: nodes.isMember(node_id),
      healthy: nodes.get(node_id)?.healthy === true,
      holding: held === undefined ? "none" : held.complete ? "complete" : "partial",
      size_bytes: held?.size_bytes ?? 0,
      is_removing: artifact.cleaned_by?.includes(node_id) === true,
      replicas: replicas.get(node_id) ?? [],
      runtime_ref_count: own.reduce((sum, { count }) => sum + count, 0),
      sandboxes: own.flatMap(({ sandboxes }) => sandboxes),
    };
  });
}

async function whyTemplate(
  { catalog, records, nodes, clusterRefs }: CollectionDeps,
  template: TemplateRecord,
): Promise<TemplateWhy> {
  const { template_id, kind, status, last_error, artifact_id = "" } = template;
  const artifact = records.get("artifact", artifact_id);
  const { refs, unanswered } = await clusterRefs.find({ templateId: template_id });
  const jobs = [...records.list("job")].filter(
    (job) => job.template_id === template_id && isActiveJob(job),
  );
  return {
    template_id,
    kind,
    status,
    last_error,
    artifact_id,
    artifact_status: artifact?.status ?? "",
    references: [
      ...jobs.map((job) => ({
        kind: "job" as const,
        id: job.job_id,
        node_id: job.worked_by ?? "",
      })),
      ...refs.map((ref) => ({
        kind: "sandbox" as const,
        id: ref.sandbox_id,
        node_id: ref.node_id,
      })),
    ],
    unanswered: [...unanswered],
    nodes: nodes.all().map((node) => {
      const replica = catalog.get(node.node_id, "replica", template_id)?.value;
      const isInScope = inScope(node, template.distribution_scope ?? []);
      const held = catalog.get(node.node_id, "holding", artifact_id)?.value;
      const holdsArtifact = held?.complete === true;
      const architecture = getArchitecture(template.request);
      const why = !runsArchitecture(node, architecture)
        ? `it ${describeUnrun(architecture)}`
        : explainReplica({ template, artifact, node, replica, isInScope, holdsArtifact });
      return {
        node_id: node.node_id,
        ready: why === "",
        why,
        phase: replica?.phase ?? "",
        error_message: replica?.error_message ?? "",
        healthy: node.healthy,
        drained: node.drained,
        in_scope: isInScope,
        wanted: template.desired_nodes.includes(node.node_id),
        driver: node.driver,
        compat_status: replica === undefined ? "MISSING" : effectiveCompat(replica, node),
        storage_mode: node.storage.mode,
        free_bytes: node.storage.free_bytes,
        holds_artifact: holdsArtifact,
      };
    }),
  };
}
