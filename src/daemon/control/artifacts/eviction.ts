/**
 * Frees disk space when it runs short: first results of build steps, then orphan files, then copies
 * of unreferenced artifacts, then copies that other nodes have too and that nothing needs here, and
 * last unused pulled images. Apart from these, the last copy of a referenced artifact is never
 * evicted: `Cleanup.evict` names this node in its record before it removes anything. If two nodes
 * rely on each other's copy, one of them is refused.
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
import { admitsBuild, guestReserveBytes } from "../disk/space.ts";
import type { ImageDrops } from "./image-drops.ts";
import type { PulledImage } from "./pulled-images.ts";

/** Images are dropped to this share of the disk below the threshold, so the next pull stays below. */
const HEADROOM_SHARE = 0.05;
/** A sandbox usually follows a pull. Only a write that needs the space drops a younger image. */
const MIN_UNUSED_MS = 5_000;

export interface EvictionDeps extends NodeDeps<
  "nodeId" | "clock" | "log" | "records" | "isInTouch"
> {
  readonly store: Pick<ArtifactStore, "find" | "diskBytes" | "packed">;
  readonly cleanup: Cleanup;
  readonly orphans: Orphans;
  readonly meter: DiskMeter;
  /** Removes results of build steps. @returns the bytes that became free */
  readonly reclaimCache?: (bytes: number) => Promise<number>;
  /** Absent if the node keeps its pulled images. */
  readonly drops?: Pick<ImageDrops, "list" | "drop"> | undefined;
  readonly onEvicted?: (kind: Eviction["kind"] | "pulled", bytes: number) => void;
}

export interface Evictions {
  /** Lists what would be evicted now. Empty while the disk has enough free space. */
  due(): readonly Eviction[];
  /**
   * Frees at least this many bytes if possible.
   * @param isEssential as for `Space.onShort`
   * @returns false if too little can be removed
   */
  reclaim(bytes: number, isEssential?: boolean): Promise<boolean>;
  /** The most that may become free without an operator, once pulled images are unused. */
  expectedBytes(): number;
  /** Frees space until the node takes snapshots again. */
  relieve(): Promise<void>;
}

/** Why space is freed. No write waits for a relief. */
type Need = "relief" | "write" | "essential write";

export function createEvictions(deps: EvictionDeps): Evictions {
  const { records, store, cleanup, meter, log, drops, clock } = deps;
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

  const pendingBytes = (): number => store.packed?.retiredBytes() ?? 0;
  /** With the chunks that it shares, which become free with the last image that has them. */
  const fullBytes = ({ digest, artifacts }: PulledImage): number =>
    Math.max(store.diskBytes(digest) ?? 0, artifacts[0]?.data_bytes ?? 0);
  const sumBytes = (images: readonly PulledImage[]): number =>
    images.reduce((sum, image) => sum + fullBytes(image), 0);

  /** Lists the images whose pull would fit again, if necessary in place of the other images. */
  const listReturnable = (images: readonly PulledImage[]): readonly PulledImage[] => {
    const storage = meter.latest();
    if (images.length === 0 || storage === undefined || storage.mode === "unknown") return images;
    const own = images.reduce((sum, { digest }) => sum + (store.diskBytes(digest) ?? 0), 0);
    const emptied = { ...storage, free_bytes: storage.free_bytes + pendingBytes() + own };
    const users = new Map<string, number>();
    const digests = new Set<string>();
    for (const { artifact_id, digest, parts = [] } of records.list("artifact")) {
      if (digests.has(digest) || store.find(artifact_id) === undefined) continue;
      digests.add(digest);
      for (const { key } of parts) users.set(key, (users.get(key) ?? 0) + 1);
    }
    return images.filter(({ artifacts }) => {
      // `diskBytes` leaves out what images share, so the parts that they share do not count either.
      const parts = (artifacts[0]?.parts ?? []).filter(({ key }) => users.get(key) === 1);
      const bytes = parts.reduce((sum, part) => sum + part.bytes, 0);
      return admitsBuild(emptied, meter.thresholds, bytes);
    });
  };

  /** @returns whether the bytes are free, or soon will be */
  const dropImages = async (bytes: number, need: Need): Promise<boolean> => {
    if (bytes <= pendingBytes()) return true;
    if (drops === undefined) return false;
    const isRelief = need === "relief";
    // A registry still has the image, but nobody has the memory of a guest that cannot be saved.
    const images = need === "essential write" ? drops.list() : listReturnable(drops.list());
    const { total_bytes = 0, free_bytes = 0 } = meter.latest() ?? {};
    const guestsLackSpace = isRelief && free_bytes < guestReserveBytes(total_bytes);
    // Where other data fills the disk, each run would pull its image again, and to no avail.
    if (sumBytes(images) + pendingBytes() < bytes && !guestsLackSpace) return false;
    let left = bytes + (isRelief ? total_bytes * HEADROOM_SHARE : 0) - pendingBytes();
    let uncollected = 0;
    for (const image of images) {
      if (left <= 0) break;
      if (isRelief && Math.abs(clock.now() - image.usedAtMs) < MIN_UNUSED_MS) continue;
      const own = store.diskBytes(image.digest) ?? fullBytes(image);
      if (!(await drops.drop(image))) continue;
      deps.onEvicted?.("pulled", own);
      left -= own;
      // Common chunks may now belong to one image alone, which only a collection measures.
      uncollected += fullBytes(image) - own;
      if (uncollected < left) continue;
      await collectChunks();
      uncollected = 0;
    }
    await collectChunks();
    return left <= 0;
  };

  const run = async (bytes: number, need: Need): Promise<boolean> => {
    const wasInTouch = deps.isInTouch();
    let left = bytes - ((await deps.reclaimCache?.(bytes)) ?? 0);
    for (const { removed, bytes: freed } of await deps.orphans.sweep({ urgent: true })) {
      if (!removed) continue;
      left -= freed;
      haveChunksChanged = true;
    }
    if (left > 0) left -= await collectChunks();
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
    const hasFreedEnough = await dropImages(left, need);
    // A node removes no copy while it compares records, as it does whenever a member joins.
    const wasHeldBack = !wasInTouch || !deps.isInTouch();
    await meter.measure();
    return hasFreedEnough || wasHeldBack;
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
  const reclaim = (bytes: number, need: Need): Promise<boolean> =>
    lock.run("reclaim", () => run(bytes, need));

  return {
    due: () =>
      excess() === 0
        ? []
        : chooseEvictions(candidates(), excess()).map(
            ({ sinceMs: _since, ...eviction }) => eviction,
          ),
    reclaim: (bytes, isEssential) => reclaim(bytes, isEssential ? "essential write" : "write"),
    expectedBytes: () => sumBytes(listReturnable(drops?.list() ?? [])) + pendingBytes(),
    async relieve() {
      if (excess() > 0 && !lock.isBusy("reclaim")) await reclaim(excess(), "relief");
    },
  };
}
