/**
 * Frees disk space when it runs short: first results of build steps, then orphan files, then copies
 * of unreferenced artifacts, then copies that other nodes have too and that nothing needs here. The
 * last copy of a referenced artifact is never evicted: `Cleanup.evict` names this node in its
 * record before it removes anything. If two nodes rely on each other's copy, one of them is
 * refused.
 */
import {
  chooseEvictions,
  errorText,
  KeyedLock,
  isDiskFull,
  type ArtifactRecord,
  type ArtifactStore,
  type Eviction,
  type EvictionCandidate,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Cleanup } from "./cleanup.ts";
import type { DiskMeter } from "../disk/meter.ts";
import type { Orphans } from "../disk/orphans.ts";

export interface EvictionDeps extends NodeDeps<"nodeId" | "log" | "records" | "isInTouch"> {
  readonly store: Pick<ArtifactStore, "find" | "diskBytes" | "packed">;
  readonly cleanup: Cleanup;
  readonly orphans: Orphans;
  readonly meter: DiskMeter;
  /** Removes results of build steps. @returns the bytes that became free */
  readonly reclaimCache?: (bytes: number) => Promise<number>;
  readonly onEvicted?: (kind: Eviction["kind"], bytes: number) => void;
}

export interface Evictions {
  /** Lists what would be evicted now. Empty while the disk has enough free space. */
  due(): readonly Eviction[];
  /** Frees at least this many bytes, as far as possible. */
  reclaim(bytes: number): Promise<void>;
  /** Frees space until the node takes snapshots again. */
  relieve(): Promise<void>;
}

export function createEvictions(deps: EvictionDeps): Evictions {
  const { records, store, cleanup, meter, log } = deps;
  const lock = new KeyedLock();

  const toCandidate = (
    artifact: ArtifactRecord,
    kept: ReadonlySet<string>,
    isReferenced: boolean,
  ): EvictionCandidate | undefined => {
    const id = artifact.artifact_id;
    const isLeft = artifact.status === "READY" || artifact.status === "CLEANUP_PENDING";
    const held = isLeft ? store.find(id) : undefined;
    if (held === undefined) return undefined;
    const kind = isReferenced ? "spare" : "unreferenced";
    // The grace period has begun, and any later use would have renewed the artifact.
    const isLetGo = artifact.unreferenced_at !== undefined || artifact.status !== "READY";
    if (kind === "unreferenced" && !isLetGo) return undefined;
    const others = cleanup.otherHolders(artifact);
    if (kind === "spare" && others.length === 0) return undefined;
    const why =
      kind === "spare"
        ? `nothing here needs it and ${others.join(", ")} holds it`
        : "nothing refers to it";
    const own = held.isPacked === true ? store.diskBytes(artifact.digest) : undefined;
    const bytes = kept.has(artifact.digest) ? 0 : (own ?? artifact.data_bytes);
    const sinceMs = Date.parse(artifact.unreferenced_at ?? artifact.updated_at);
    return { node_id: deps.nodeId, artifact_id: id, bytes, kind, why, sinceMs };
  };
  const candidates = (): EvictionCandidate[] => {
    if (!deps.isInTouch()) return [];
    const all = [...records.list("artifact")];
    const localUse = cleanup.localUses();
    const references = cleanup.references();
    const needed = new Set(all.filter(({ artifact_id }) => localUse(artifact_id) !== undefined));
    const kept = new Set([...needed].map(({ digest }) => digest));
    return all
      .filter((artifact) => !needed.has(artifact))
      .flatMap(
        (artifact) => toCandidate(artifact, kept, references.has(artifact.artifact_id)) ?? [],
      );
  };

  /** Bytes above the threshold, or 0 while the node takes snapshots. */
  const excess = (): number => {
    const storage = meter.latest();
    if (storage === undefined || !isDiskFull(storage)) return 0;
    const { total_bytes, free_bytes } = storage;
    const max = (total_bytes * meter.thresholds.reject) / 100;
    return Math.max(1, Math.ceil(total_bytes - free_bytes - max));
  };

  /** A full disk asks for space again and again, and a collection reads all manifests. */
  let haveChunksChanged = true;
  store.packed?.onChange(() => (haveChunksChanged = true));
  const collectChunks = async (): Promise<number> => {
    if (!haveChunksChanged || store.packed === undefined) return 0;
    haveChunksChanged = false;
    // The collector's own queue reports a failure, and tries again.
    return store.packed.collect({ isThorough: true }).catch(() => 0);
  };

  const run = async (bytes: number): Promise<void> => {
    let left = bytes - ((await deps.reclaimCache?.(bytes)) ?? 0);
    if (left > 0) left -= await collectChunks();
    for (const { removed, bytes: freed } of await deps.orphans.sweep({ urgent: true })) {
      if (removed) left -= freed;
    }
    const tried = new Set<string>();
    while (left > 0) {
      // Chooses again after each eviction, because a spare copy may now be the last one.
      const untried = candidates().filter(({ artifact_id }) => !tried.has(artifact_id));
      const [next] = chooseEvictions(untried, left);
      if (next === undefined) break;
      tried.add(next.artifact_id);
      if (await evict(next)) left -= next.bytes;
    }
    if (tried.size > 0) await collectChunks();
    await meter.measure();
  };
  /** Continues with the others when one eviction fails. */
  const evict = async ({ artifact_id, kind, bytes, why }: EvictionCandidate): Promise<boolean> => {
    try {
      const isGone = await cleanup.evict(artifact_id);
      if (!isGone) return false;
      log.info("a copy was evicted because disk space is low", { artifact_id, kind, bytes, why });
      deps.onEvicted?.(kind, bytes);
      return true;
    } catch (error) {
      log.info("a copy could not be evicted", { artifact_id, reason: errorText(error) });
      return false;
    }
  };
  /** Serves requests for space one after the other, each with the space that is left then. */
  const reclaim = (bytes: number): Promise<void> => lock.run("reclaim", () => run(bytes));

  return {
    due: () =>
      excess() === 0
        ? []
        : chooseEvictions(candidates(), excess()).map(({ sinceMs: _since, ...one }) => one),
    reclaim,
    async relieve() {
      if (excess() > 0 && !lock.isBusy("reclaim")) await reclaim(excess());
    },
  };
}
