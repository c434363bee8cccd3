/**
 * Releases artifacts: writes the steps of `domain/gc.ts` to the artifact's record, and removes this
 * node's copy. Any node may take a step without a leadership, because each step is decided again
 * inside the change, from the record as a quorum has it. Two nodes that act at once do no harm.
 */
import {
  defineIndex,
  listJobArtifacts,
  namedArtifacts,
  walkIndex,
  TEMPLATES_BY_ARTIFACT,
  AppError,
  LIMITS,
  SCANNED_PER_TURN,
  applyGcStep,
  gcStep,
  referencesByArtifact,
  slicesInTurns,
  remainingHolders,
  takesAway,
  isOfSandbox,
  type ArtifactRecord,
  type ArtifactReference,
  type ArtifactSight,
  type ExceptReference,
  type GcStep,
  type KeyedLock,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Pins } from "../disk/pins.ts";
import type { GraceTimes } from "./grace-times.ts";
import type { ArtifactHolds } from "./holds.ts";
import type { OnDemandIndex } from "./on-demand-index.ts";
import type { Nodes } from "../records/nodes.ts";
import { listActiveJobs } from "../records/records.ts";

export interface CleanupDeps extends NodeDeps<
  "clock" | "log" | "catalog" | "records" | "facts" | "store"
> {
  readonly nodes: Pick<Nodes, "get" | "isMember">;
  readonly onDemand: Pick<OnDemandIndex, "readers">;
  /** False while other nodes may know a reference that this node lacks. It then removes nothing. */
  readonly isInTouch: () => boolean;
  /**
   * Checks with a node that it has the whole artifact undamaged. @throws AppError peer_unreachable
   */
  readonly confirmHolding: (nodeId: string, artifact: ArtifactRecord) => Promise<boolean>;
  readonly isBuilding: (builder: NonNullable<ArtifactRecord["builder"]>) => boolean;
  readonly graceMs: number;
  readonly grace: Pick<GraceTimes, "leftMs">;
  /** Serializes creating and removing an artifact's bytes, by artifact id. */
  readonly files: KeyedLock;
  /** Reasons to keep bytes that no record mentions. */
  readonly pins?: Pick<Pins, "refresh" | "whyArtifact">;
  readonly artifactHolds?: Pick<ArtifactHolds, "findWork">;
}

export interface ReleaseOptions extends ExceptReference {
  /** Skips the grace period. A failed build leaves nothing behind. */
  readonly isUrgent?: boolean;
  /** Ends a grace period that has begun. Unlike `isUrgent`, this yields to a renewal by a new user. */
  readonly endsGrace?: boolean;
}

export interface Cleanup {
  references(): Map<string, ArtifactReference[]>;
  /** Lists the jobs that refer to one artifact, and the first of the templates. */
  findReferences(artifactId: string): ArtifactReference[];
  /**
   * Like `references`, but over several turns, so it may miss a change. It only finds candidates:
   * `advance` and `clean` check again.
   */
  survey(): Promise<Map<string, ArtifactReference[]>>;
  /** Collects what this node knows about the artifact's use. */
  sight(
    artifact: ArtifactRecord,
    references: readonly ArtifactReference[] | undefined,
  ): ArtifactSight;
  /** Takes the next due step and returns it. @throws AppError no_quorum */
  advance(artifactId: string, options?: ReleaseOptions): Promise<GcStep>;
  /**
   * Takes all steps that are possible without waiting, including the removal of this node's copy.
   */
  release(artifactId: string, options?: ReleaseOptions): Promise<void>;
  /** Reason why this node's copy has to stay, or undefined. */
  localNeed(artifactId: string): string | undefined;
  /**
   * Returns a function that gives the reason why this node needs an artifact's bytes now, or
   * undefined if it could fetch them again later. The function works on a snapshot of the state:
   * don't keep it across an `await`.
   */
  localUses(): (artifactId: string) => string | undefined;
  /** Like `localUses`, without the files that no record mentions, such as the build cache. */
  recordedUses(): (artifactId: string) => string | undefined;
  /**
   * Other nodes that have a complete copy, are up and not drained, and are not about to remove it.
   */
  otherHolders(artifact: ArtifactRecord): string[];
  /**
   * Removes this node's copy to free disk space, if nothing refers to the artifact or another node
   * has confirmed that it has a complete copy. Returns false if the copy has to stay.
   */
  evict(artifactId: string): Promise<boolean>;
  /** Removes this node's copy of a CLEANUP_PENDING artifact. Returns false if that has to wait. */
  clean(artifactId: string): Promise<boolean>;
  /**
   * Keeps an artifact that is about to be removed for as long as an artifact in use.
   * @throws AppError artifact_not_found, or wrong_status when no removal is due or no copy is left
   */
  undelete(artifactId: string): Promise<ArtifactRecord>;
}

const JOBS_BY_ARTIFACT = defineIndex("job", listJobArtifacts);

/** Thousands of snapshots may share an artifact, and any one of them keeps it. */
function findReferences(
  { records }: CleanupDeps,
  artifactId: string,
  except: ExceptReference = {},
): ArtifactReference[] {
  const users = records.index(TEMPLATES_BY_ARTIFACT);
  const templates = walkIndex((id) => users.findAfter(artifactId, id))
    .map(({ value }) => value)
    .filter(
      (user) => user.template_id !== except.templateId && namedArtifacts(user).includes(artifactId),
    )
    .take(1);
  const jobs = records.index(JOBS_BY_ARTIFACT).list(artifactId);
  return referencesByArtifact({ templates, jobs }, except).get(artifactId) ?? [];
}

export function createCleanup(deps: CleanupDeps): Cleanup {
  const { catalog, records, facts, store, clock, log } = deps;
  const self = facts.nodeId;

  const references = () =>
    referencesByArtifact({ templates: records.list("template"), jobs: listActiveJobs(records) });
  // A replica that failed has no files.
  const ownReplicas = defineIndex("replica", ({ artifact_id, phase }, { owner }) =>
    owner === self && artifact_id && phase !== "FAILED" ? [artifact_id] : [],
  );
  const listHolders = (artifactId: string): string[] =>
    [...catalog.list("holding", { id: artifactId })]
      .filter(({ owner }) => deps.nodes.isMember(owner))
      .map(({ owner }) => owner);
  /** A node that was away during a template's deletion may still have sandboxes of it. */
  const listReaders = (artifactId: string): ArtifactReference[] =>
    deps.onDemand
      .readers(artifactId)
      .filter(({ nodeId }) => deps.nodes.isMember(nodeId))
      .map(({ nodeId, templateId: id }) => ({
        kind: isOfSandbox(id) ? "snapshot" : "template",
        id,
        status: records.get("template", id)?.status ?? "DELETED",
        why: `${nodeId} reads it on demand`,
      }));
  const listHolds = (artifactId: string): ArtifactReference[] => {
    const id = deps.artifactHolds?.findWork(artifactId);
    return id === undefined ? [] : [{ kind: "job", id, status: "RUNNING", why: `runs on ${self}` }];
  };
  const sight: Cleanup["sight"] = (artifact, found = []) => ({
    references: [
      ...found,
      ...listReaders(artifact.artifact_id),
      // Other nodes do not know a hold, and would mark the artifact again after each objection.
      ...(artifact.status === "CLEANUP_PENDING" ? listHolds(artifact.artifact_id) : []),
    ],
    isBuilding: artifact.builder !== undefined && deps.isBuilding(artifact.builder),
    holders: listHolders(artifact.artifact_id),
    nowSeconds: Math.floor(clock.now() / 1_000),
    graceLeftMs: deps.grace.leftMs(artifact),
  });
  const times = () => ({
    nowMs: clock.now(),
    ttlMs: LIMITS.artifactTtlMs,
    graceMs: deps.graceMs,
  });

  const advance: Cleanup["advance"] = async (artifactId, options = {}) => {
    let step: GcStep = "none";
    await records.update("artifact", artifactId, (current) => {
      step = "none";
      if (current === undefined) return undefined;
      const found = findReferences(deps, artifactId, options);
      const seen = { ...sight(current, found), ...(options.endsGrace && { graceLeftMs: 0 }) };
      step = gcStep(current, options.isUrgent === true ? { ...seen, isUrgent: true } : seen);
      if (takesAway(step) && !deps.isInTouch()) step = "none";
      if (step === "release" && listHolds(artifactId).length > 0) step = "none";
      return applyGcStep(current, step, times());
    });
    if (step !== "none") log.info("artifact collection step", { artifact_id: artifactId, step });
    return step;
  };

  /** Reports whether no other artifact on this node shares the bytes. */
  const isOnlyName = (artifactId: string): boolean => {
    const digest = store.find(artifactId)?.digest;
    const names = store.inventory().filter(({ artifact }) => artifact.digest === digest);
    return names.length <= 1;
  };
  const whyKept = (artifactId: string): string | undefined => {
    const work = deps.artifactHolds?.findWork(artifactId);
    if (work !== undefined) return `a running ${work} needs it`;
    const reason = deps.pins?.whyArtifact(artifactId);
    return reason !== undefined && isOnlyName(artifactId) ? reason : undefined;
  };

  const localNeed = (artifactId: string): string | undefined => {
    const replica = catalog.index(ownReplicas).findAfter(artifactId);
    if (replica !== undefined) return `the replica of ${replica.id} is made from it`;
    const [reference] = [...findReferences(deps, artifactId), ...listReaders(artifactId)];
    if (reference === undefined) return whyKept(artifactId);
    return `${reference.kind} ${reference.id} refers to it`;
  };

  /**
   * Names this node in the record before it removes its copy, so that no other node relies on it.
   */
  const claimRemoval = async (artifactId: string): Promise<boolean> => {
    const record = await records.update("artifact", artifactId, (current) =>
      current?.status === "CLEANUP_PENDING" &&
      current.cleaned_by?.includes(self) !== true &&
      localNeed(artifactId) === undefined
        ? { ...current, cleaned_by: [...(current.cleaned_by ?? []), self].sort() }
        : undefined,
    );
    return record?.status === "CLEANUP_PENDING" && record.cleaned_by?.includes(self) === true;
  };

  /** Makes this copy count again after a removal was overtaken by a new reference. */
  const rejoin = (artifactId: string) =>
    records.update("artifact", artifactId, (current) =>
      current?.status === "READY" && current.cleaned_by?.includes(self) === true
        ? { ...current, cleaned_by: current.cleaned_by.filter((node) => node !== self) }
        : undefined,
    );

  const localUses = () => findLocalUses(deps, references(), whyKept);
  const localUse = (artifactId: string) => localUses()(artifactId);
  /** A drained node may be removed next, and its copy with it. */
  const isStaying = (nodeId: string): boolean => {
    const node = deps.nodes.isMember(nodeId) ? deps.nodes.get(nodeId) : undefined;
    return node?.healthy === true && !node.drained;
  };
  const otherHolders: Cleanup["otherHolders"] = (artifact) =>
    [...catalog.list("holding", { id: artifact.artifact_id })].flatMap(({ owner, value }) =>
      owner !== self &&
      value?.complete === true &&
      value.digest === artifact.digest &&
      isStaying(owner) &&
      artifact.cleaned_by?.includes(owner) !== true
        ? [owner]
        : [],
    );
  /** Queries the holders, because their facts may be outdated. */
  const confirmed = async (artifact: ArtifactRecord): Promise<ReadonlySet<string>> => {
    const nodes = otherHolders(artifact);
    const responses = await Promise.allSettled(
      nodes.map((id) => deps.confirmHolding(id, artifact)),
    );
    return new Set(
      nodes.filter((_, at) => {
        const response = responses[at];
        return response?.status === "fulfilled" && response.value;
      }),
    );
  };
  /** Removes this copy while others stay. The record names this node until it has a copy again. */
  const dropCopy = async (artifact: ArtifactRecord): Promise<boolean> => {
    const id = artifact.artifact_id;
    const holders = await confirmed(artifact);
    if (holders.size === 0) return false;
    const record = await records.update("artifact", id, (current) => {
      const isSure =
        current?.status === "READY" &&
        current.digest === artifact.digest &&
        otherHolders(current).some((node) => holders.has(node));
      return isSure && !current.cleaned_by?.includes(self) && localUse(id) === undefined
        ? { ...current, cleaned_by: [...(current.cleaned_by ?? []), self].sort() }
        : undefined;
    });
    if (record?.cleaned_by?.includes(self) !== true) return false;
    if (localUse(id) !== undefined) {
      await rejoin(id);
      return false;
    }
    // The name stays in the record, because other nodes may learn late that this copy is gone.
    await store.remove(id);
    await facts.put("holding", id, undefined);
    return true;
  };
  const evict: Cleanup["evict"] = async (artifactId) => {
    const artifact = records.get("artifact", artifactId);
    if (artifact === undefined || store.find(artifactId) === undefined) return false;
    if (!deps.isInTouch()) return false;
    // Another copy stays, so the artifact's grace period is still honoured there.
    if (await deps.files.run(artifactId, () => dropCopy(artifact))) return true;
    if (findReferences(deps, artifactId).length > 0) return false;
    await advance(artifactId, { isUrgent: true });
    await clean(artifactId);
    return store.find(artifactId) === undefined;
  };

  const clean: Cleanup["clean"] = (artifactId) =>
    deps.files.run(artifactId, async () => {
      const record = records.get("artifact", artifactId);
      if (record?.status === "READY" && store.find(artifactId) !== undefined) {
        await rejoin(artifactId);
      }
      if (record?.status !== "CLEANUP_PENDING") return false;
      // The last scan of the folders may be outdated.
      if (whyKept(artifactId) !== undefined) await deps.pins?.refresh();
      const need = localNeed(artifactId);
      if (need !== undefined) {
        log.debug("artifact copy is kept for now", { artifact_id: artifactId, reason: need });
        return false;
      }
      const isHere =
        store.find(artifactId) !== undefined || facts.get("holding", artifactId) !== undefined;
      if (!isHere) return true;
      if (!deps.isInTouch()) return false;
      if (!(await claimRemoval(artifactId)) || localNeed(artifactId) !== undefined) return false;
      await store.remove(artifactId);
      await facts.put("holding", artifactId, undefined);
      return true;
    });

  /** The holding is withdrawn last, so this is also true while the files are being removed. */
  const awaitsRemoval = (artifactId: string): boolean =>
    records.get("artifact", artifactId)?.status === "CLEANUP_PENDING" &&
    (store.find(artifactId) !== undefined || facts.get("holding", artifactId) !== undefined);

  return {
    references,
    findReferences: (artifactId) => findReferences(deps, artifactId),
    survey: () => surveyReferences(deps),
    sight,
    advance,
    localNeed,
    localUses,
    recordedUses: () => findLocalUses(deps, references(), () => undefined),
    otherHolders,
    evict,
    clean,
    async release(artifactId, options = {}) {
      // Goes through grace, removal of this copy and removal of the record until a step has to
      // wait.
      for (;;) {
        const taken = await advance(artifactId, options);
        // A background pass or another node may have taken the step `release` first.
        const isRemoved = awaitsRemoval(artifactId) && (await clean(artifactId));
        if (taken === "forget" || (taken === "none" && !isRemoved)) return;
      }
    },
    async undelete(artifactId) {
      const at = clock.now();
      const record = await records.update("artifact", artifactId, (current) => {
        if (current === undefined) {
          throw new AppError("artifact_not_found", `artifact ${artifactId} not found`);
        }
        const isDue = current.unreferenced_at !== undefined || current.status === "CLEANUP_PENDING";
        const left = remainingHolders(current, listHolders(artifactId));
        if (!isDue || left.length === 0 || current.digest === "") {
          const why = isDue ? "no copy of it is left" : "its removal is not due";
          throw new AppError("wrong_status", `artifact ${artifactId}: ${why}`, {
            meta: { status: current.status },
          });
        }
        const kept = applyGcStep(current, "renew", times());
        if (kept == null) return kept;
        // Nothing refers to the artifact yet, so the long period begins now.
        const { contested: _no, ...rest } = kept;
        return { ...rest, unreferenced_at: new Date(at).toISOString() };
      });
      return record as ArtifactRecord;
    },
  };
}

function findLocalUses(
  { catalog, records, facts }: CleanupDeps,
  references: ReadonlyMap<string, readonly ArtifactReference[]>,
  whyKept: (artifactId: string) => string | undefined,
): ReturnType<Cleanup["localUses"]> {
  const replicas = new Map<string | undefined, string>();
  for (const { id, value } of catalog.list("replica", { owner: facts.nodeId })) {
    if (value === undefined || value.phase === "FAILED") continue;
    if (!replicas.has(value.artifact_id)) replicas.set(value.artifact_id, id);
  }
  return (artifactId) => {
    const replica = replicas.get(artifactId);
    if (replica !== undefined) return `the replica of ${replica} is made from it`;
    for (const { kind, id } of references.get(artifactId) ?? []) {
      if (kind === "job") return `job ${id} works on it`;
      if (records.get("template", id)?.desired_nodes.includes(facts.nodeId) === true)
        return `${kind} ${id} is wanted here`;
    }
    return whyKept(artifactId);
  };
}

async function surveyReferences({ records, clock }: CleanupDeps) {
  const found = new Map<string, ArtifactReference[]>();
  for await (const templates of slicesInTurns(clock, records.list("template"), SCANNED_PER_TURN)) {
    referencesByArtifact({ templates, jobs: [] }, {}, found);
  }
  return referencesByArtifact({ templates: [], jobs: listActiveJobs(records) }, {}, found);
}
