/**
 * Repairs the artifacts on this node. Images in packs share their chunks, so the damage of one is
 * looked for in all others, and the source of any image that has a lost chunk can bring it back.
 * An artifact that no source repairs is no longer announced to other nodes.
 */
import {
  AppError,
  chunkName,
  errorText,
  isAppError,
  type ArtifactRecord,
  type ArtifactStore,
  type VerifyOptions,
} from "../../../domain/index.ts";
import type { Swarm } from "../../../gossip/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Facts, Records } from "../records/records.ts";
import { isConverted } from "./image-origins.ts";
import { SharedRuns } from "./shared-runs.ts";
import type { ImageDamage } from "./image-damage.ts";

/** Hundreds of images may have the same chunk, and the same registry that is down. */
const MAX_FAILURES_PER_REGISTRY = 3;
/** Images that this node does not hold are only likely to have a chunk, and take space. */
const MAX_RELATIVES = 3;

export interface RepairDeps extends NodeDeps<"log" | "catalog"> {
  readonly facts: Pick<Facts, "nodeId" | "get" | "put">;
  readonly records: Pick<Records, "list">;
  readonly store: Pick<
    ArtifactStore,
    "inventory" | "verify" | "manifest" | "findDigest" | "isSuspect" | "packed"
  >;
  readonly imageDamage: ImageDamage;
  readonly swarm: Pick<Swarm, "fetch">;
  /** Reports whether the bucket, or another node that is up, has the artifact. */
  readonly isHeldElsewhere: (artifact: ArtifactRecord) => boolean;
  /** See `ImageOrigins.pull`. */
  readonly pull: (artifact: ArtifactRecord, signal: AbortSignal) => Promise<void>;
}

type RepairEvent = "damaged" | "failed" | "repaired";

/** The keys of parts include the project, so only images of one project have common parts. */
const countCommonParts = (a: ArtifactRecord, b: ArtifactRecord): number =>
  a.parts?.filter(({ key }, at) => b.parts?.[at]?.key === key).length ?? 0;

export const toRegistry = ({ source_image_ref }: ArtifactRecord): string =>
  source_image_ref.split("/")[0] ?? "";

export class Repairs {
  readonly #deps: RepairDeps;
  readonly #runs = new SharedRuns();
  readonly #damage: ImageDamage;
  /** When each source was tried last, so that all get their turn. */
  readonly #turns = new WeakMap<ArtifactRecord, number>();
  readonly #listeners = new Set<(digest: string, event: RepairEvent) => void>();
  #turn = 0;

  constructor(deps: RepairDeps) {
    this.#deps = deps;
    this.#damage = deps.imageDamage;
    // A withdrawn holding is all that an earlier run leaves of the damage that it has found.
    const packed = new Set(deps.store.packed?.list());
    for (const { artifact_id, digest } of packed.size === 0 ? [] : this.#listHeld()) {
      if (!packed.has(digest)) continue;
      const entry = deps.catalog.get(deps.facts.nodeId, "holding", artifact_id);
      if (entry !== undefined && entry.value === undefined) this.#damage.noteDamaged(digest);
    }
  }

  stop = (): Promise<void> => this.#runs.stop();
  listDamaged = (): string[] => this.#damage.listConfirmed();
  isRepairing = (digest: string): boolean => this.#runs.has(digest);

  watch(listener: (digest: string, event: RepairEvent) => void): () => void {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  /**
   * Verifies the bytes at full speed, and repairs them if they are damaged.
   * @throws AppError fetch_failed; errors of the disk
   */
  repair(digest: string, signal?: AbortSignal): Promise<void> {
    return this.#runs.join(digest, (own) => this.#repair(digest, own), signal);
  }

  /** Finds the packed images whose chunks have come back with another image, or that are gone. */
  async recheck(signal: AbortSignal): Promise<void> {
    for (const digest of this.listDamaged()) {
      const held = this.#deps.store.findDigest(digest);
      if (held === undefined) this.#damage.forget(digest);
      else if (held.isPacked === true && (await this.hasAllChunks(digest, signal)))
        await this.#noteIntact(digest);
    }
  }

  /** Looks a packed image's chunks up, without reading them. */
  async hasAllChunks(digest: string, signal?: AbortSignal): Promise<boolean> {
    signal?.throwIfAborted();
    return (await this.#countCorrupt(digest, { skipsReading: true })) === undefined;
  }

  #listHeld = (): ArtifactRecord[] => this.#deps.store.inventory().map(({ artifact }) => artifact);
  #findHeld = (digest: string) => this.#listHeld().filter((artifact) => artifact.digest === digest);

  #emit(digest: string, event: RepairEvent): void {
    for (const listener of this.#listeners) listener(digest, event);
  }

  /** Undefined if the bytes are intact, and 0 if their manifest is damaged. */
  async #countCorrupt(digest: string, options: VerifyOptions): Promise<number | undefined> {
    try {
      await this.#deps.store.verify(digest, options);
      return undefined;
    } catch (error) {
      if (!isAppError(error, "artifact_corrupt")) throw error;
      return Number(error.meta["corrupt_chunks"] ?? 0);
    }
  }

  async #repair(digest: string, signal: AbortSignal): Promise<void> {
    const { store, log, facts } = this.#deps;
    const corrupt_chunks = await this.#countCorrupt(digest, { signal });
    if (corrupt_chunks === undefined) return this.#noteIntact(digest);
    log.error("an artifact is damaged on this disk", { digest, corrupt_chunks });
    const isPacked = store.findDigest(digest)?.isPacked === true;
    const isNew = !this.#damage.isConfirmed(digest);
    const others = isNew && isPacked ? await this.#findIncomplete(signal) : [];
    const found = isNew ? new Set([digest, ...others]) : [];
    for (const damage of found) this.#damage.noteDamaged(damage);
    if (isNew) this.#emit(digest, "damaged");
    try {
      await this.#fetchLost(digest, isPacked, signal);
      await this.#noteIntact(digest);
      await this.recheck(signal);
    } catch (error) {
      signal.throwIfAborted();
      if (!this.#damage.isConfirmed(digest)) return;
      this.#damage.noteFailedRepair(digest, errorText(error));
      for (const { artifact_id } of this.#findHeld(digest)) {
        if (facts.get("holding", artifact_id) === undefined) continue;
        // A disk that damages files may refuse this write too. The next attempt repeats it.
        await facts.put("holding", artifact_id, undefined).catch(() => undefined);
      }
      this.#emit(digest, "failed");
      throw error;
    } finally {
      // Not earlier, because one repair usually serves them all.
      for (const other of others)
        if (other !== digest && this.#damage.isConfirmed(other)) this.#emit(other, "damaged");
    }
  }

  async #findIncomplete(signal: AbortSignal): Promise<string[]> {
    const found: string[] = [];
    for (const digest of this.#deps.store.packed?.list() ?? []) {
      signal.throwIfAborted();
      if (this.#damage.isConfirmed(digest)) continue;
      // The image may have been removed meanwhile.
      if (!(await this.hasAllChunks(digest).catch(() => true))) found.push(digest);
    }
    return found;
  }

  async #noteIntact(digest: string): Promise<void> {
    const { facts } = this.#deps;
    if (!this.#damage.forget(digest)) return;
    this.#emit(digest, "repaired");
    for (const { artifact_id, ext4_size_bytes: size_bytes } of this.#findHeld(digest)) {
      if (facts.get("holding", artifact_id)?.complete === true) continue;
      const holding = { artifact_id, digest, size_bytes, complete: true };
      // The recovery of artifacts repeats a write that fails.
      await facts.put("holding", artifact_id, holding).catch(() => undefined);
    }
  }

  /** Tries other nodes and the bucket, which send single chunks, before registries. */
  async #fetchLost(digest: string, isPacked: boolean, signal: AbortSignal): Promise<void> {
    const { swarm, log, isHeldElsewhere, pull } = this.#deps;
    const own = this.#findHeld(digest);
    const [damaged] = own;
    if (damaged === undefined) return;
    const { artifact_id } = damaged;
    const held = isPacked ? [...own, ...this.#listDamagedOthers(digest)] : own;
    const attempts = [held, isPacked ? this.#listRelatives(damaged) : []].flatMap((sources) => [
      ...sources.filter(isHeldElsewhere).map((source) => ({ source, isPull: false })),
      ...(isPacked ? sources.filter(isConverted) : []).map((source) => ({ source, isPull: true })),
    ]);
    const failures = new Map<string, number>();
    let reason: string | undefined;
    for (const { source, isPull } of attempts) {
      const server = isPull ? toRegistry(source) : "";
      const failed = failures.get(server) ?? 0;
      if (failed >= MAX_FAILURES_PER_REGISTRY || !(await this.#mayHelp(source, digest))) continue;
      this.#turns.set(source, ++this.#turn);
      try {
        await (isPull ? pull(source, signal) : swarm.fetch(source, { signal }));
      } catch (error) {
        signal.throwIfAborted();
        failures.set(server, failed + 1);
        // Users see the reason, and must not learn of other projects' images.
        if (source === damaged || countCommonParts(source, damaged) > 0)
          reason ??= errorText(error);
        continue;
      }
      if (isPacked && !(await this.hasAllChunks(digest, signal))) continue;
      const how = isPull ? "from an image's source" : "with chunks of other nodes";
      const fields = { artifact_id, digest, source: source.artifact_id };
      return log.info(`a damaged artifact was repaired ${how}`, fields);
    }
    // The repair of another image may have brought the chunks.
    if (isPacked && (await this.hasAllChunks(digest, signal))) return;
    const why = reason === undefined ? "no other node has it" : `its repair has failed: ${reason}`;
    throw new AppError("fetch_failed", `artifact ${artifact_id} is damaged, and ${why}`);
  }

  #listDamagedOthers(digest: string): ArtifactRecord[] {
    const turnOf = (source: ArtifactRecord) => this.#turns.get(source) ?? 0;
    return this.#listHeld()
      .filter((artifact) => artifact.digest !== digest && this.#damage.isConfirmed(artifact.digest))
      .sort((a, b) => turnOf(a) - turnOf(b) || a.data_bytes - b.data_bytes);
  }

  /** Lists images with common layers that are not here, such as a dropped base. */
  #listRelatives(damaged: ArtifactRecord): ArtifactRecord[] {
    const { records, store, isHeldElsewhere } = this.#deps;
    const held = new Set(store.packed?.list());
    const common = (other: ArtifactRecord) => countCommonParts(other, damaged);
    // The lost chunks are in none of the layers that an intact image has.
    const intactParts = this.#listHeld()
      .filter(({ digest }) => held.has(digest) && !this.#damage.isConfirmed(digest))
      .reduce((most, artifact) => Math.max(most, common(artifact)), 0);
    return [...records.list("artifact")]
      .filter(
        (artifact) =>
          artifact.status === "READY" &&
          !held.has(artifact.digest) &&
          common(artifact) > intactParts,
      )
      .filter((artifact) => isConverted(artifact) || isHeldElsewhere(artifact))
      .sort((a, b) => common(b) - common(a) || a.data_bytes - b.data_bytes)
      .slice(0, MAX_RELATIVES);
  }

  /** False if the source is known to have none of the chunks that the damaged image lacks. */
  async #mayHelp(source: ArtifactRecord, digest: string): Promise<boolean> {
    if (source.digest === digest) return true;
    const lost = new Set(await this.#listLost(digest));
    if (this.#deps.store.findDigest(source.digest) === undefined) return lost.size > 0;
    return (await this.#listLost(source.digest)).some((name) => lost.has(name));
  }

  /** Empty if the manifest cannot be read. */
  async #listLost(digest: string): Promise<string[]> {
    const { store } = this.#deps;
    const manifest = await store.manifest(digest).catch(() => undefined);
    if (manifest === undefined || store.packed === undefined) return [];
    const session = store.packed.begin({ isQuiet: true });
    const lost = await session.keep(manifest).finally(() => session.close());
    return lost.map((index) => chunkName(manifest, index));
  }
}
