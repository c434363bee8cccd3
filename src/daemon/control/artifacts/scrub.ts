/**
 * Verifies the artifacts on this node: hashes their chunks slowly, one artifact after the other,
 * for as long as the daemon runs. A damaged artifact is no longer served, and is repaired with
 * chunks of other nodes. If none has them, the node withdraws its claim to hold the artifact, and
 * tries again later.
 */
import {
  AppError,
  backoffMs,
  errorText,
  isAppError,
  type ArtifactRecord,
  type ArtifactStore,
  type Catalog,
  type Clock,
  type Log,
} from "../../../domain/index.ts";
import type { Swarm } from "../../../gossip/index.ts";
import type { Facts } from "../records/records.ts";

/** Bytes read per second: 1 % of a core, 28 GB per hour, hardly noticeable on a disk. */
const RATE_BPS = 8 * 1024 * 1024;
/** Pause between two rounds. */
const PAUSE_MS = 60 * 60_000;
/** Delay after the start, when the node has more urgent work. */
const FIRST_MS = 60_000;
/** Pause after a failed repair. It doubles, because each attempt reads the whole file. */
const RETRY_MS = 10_000;

export interface ScrubDeps {
  readonly catalog: Pick<Catalog, "list">;
  readonly facts: Pick<Facts, "nodeId" | "get" | "put">;
  readonly store: Pick<ArtifactStore, "inventory" | "verify">;
  readonly swarm: Pick<Swarm, "fetch" | "onDamaged">;
  readonly isInBucket?: (digest: string) => boolean;
  readonly clock: Clock;
  readonly log: Log;
  /** Called after each artifact, for metrics and the status page. */
  readonly onState?: (state: ScrubState) => void;
  readonly rateBps?: number;
  readonly pauseMs?: number;
  readonly firstMs?: number;
  readonly retryMs?: number;
}

/** Counters since the start. */
export interface ScrubState {
  readonly rounds: number;
  readonly checkedBytes: number;
  readonly damagedChunks: number;
  readonly repairedArtifacts: number;
  /** Ids of damaged artifacts that could not be repaired. */
  readonly damaged: readonly string[];
}

export class ScrubWorker {
  readonly #deps: ScrubDeps;
  readonly #abort = new AbortController();
  readonly #damaged = new Set<string>();
  /** By digest. */
  readonly #retries = new Map<string, { failures: number; timer: { cancel(): void } }>();
  #rounds = 0;
  #checkedBytes = 0;
  #damagedChunks = 0;
  #repaired = 0;
  #work: Promise<void> | undefined;
  /** Checks that skip the regular order run one after the other. */
  #urgent: Promise<void> = Promise.resolve();
  #unsubscribe: () => void = () => undefined;

  constructor(deps: ScrubDeps) {
    this.#deps = deps;
  }

  get state(): ScrubState {
    return {
      rounds: this.#rounds,
      checkedBytes: this.#checkedBytes,
      damagedChunks: this.#damagedChunks,
      repairedArtifacts: this.#repaired,
      damaged: [...this.#damaged].sort(),
    };
  }

  start(): void {
    this.#unsubscribe = this.#deps.swarm.onDamaged((digest) => this.#checkNow(digest));
    this.#work ??= this.#run().catch((err: unknown) => {
      if (!this.#abort.signal.aborted) this.#deps.log.error("the scrubber failed", { err });
    });
  }

  async stop(): Promise<void> {
    this.#unsubscribe();
    this.#abort.abort(new AppError("daemon_draining", "the daemon is stopping"));
    await Promise.all([this.#work, this.#urgent]);
    for (const { timer } of this.#retries.values()) timer.cancel();
  }

  /** Checks at full speed, because the artifact is served until the damage is found. */
  #checkNow(digest: string): void {
    const { store, log, onState } = this.#deps;
    const held = store.inventory().map(({ artifact }) => artifact);
    const artifacts = held.filter((artifact) => artifact.digest === digest);
    // An artifact that is still being fetched is checked when it is complete.
    if (artifacts.length === 0) return void this.#retries.delete(digest);
    this.#urgent = this.#urgent
      .then(() => this.#check(artifacts, Infinity))
      .then(() => onState?.(this.state))
      .catch((err: unknown) => {
        if (!this.#abort.signal.aborted)
          log.error("an artifact could not be checked after an error", { err });
      });
  }

  async #run(): Promise<void> {
    const { clock, pauseMs = PAUSE_MS, firstMs = FIRST_MS } = this.#deps;
    const { signal } = this.#abort;
    await clock.sleep(firstMs, { signal });
    for (;;) {
      await this.round();
      await clock.sleep(pauseMs, { signal });
    }
  }

  /** Verifies every artifact once. */
  async round(): Promise<void> {
    const { store, onState } = this.#deps;
    const byDigest = new Map<string, ArtifactRecord[]>();
    for (const { artifact } of store.inventory()) {
      byDigest.set(artifact.digest, [...(byDigest.get(artifact.digest) ?? []), artifact]);
    }
    for (const artifacts of byDigest.values()) {
      this.#abort.signal.throwIfAborted();
      await this.#check(artifacts);
      onState?.(this.state);
    }
    this.#rounds++;
    onState?.(this.state);
  }

  async #check(
    artifacts: readonly ArtifactRecord[],
    rateBps = this.#deps.rateBps ?? RATE_BPS,
  ): Promise<void> {
    const { store, log } = this.#deps;
    const { signal } = this.#abort;
    const digest = artifacts[0]?.digest ?? "";
    const retry = this.#retries.get(digest);
    retry?.timer.cancel();
    this.#retries.delete(digest);
    try {
      await store.verify(digest, { signal, pace: (bytes) => this.#pace(bytes, rateBps) });
      for (const { artifact_id } of artifacts) this.#damaged.delete(artifact_id);
    } catch (error) {
      signal.throwIfAborted();
      // The file was removed meanwhile. Any node that needs the artifact fetches it.
      if (!isAppError(error, "artifact_corrupt")) {
        log.debug("an artifact could not be checked", { digest, reason: errorText(error) });
        return;
      }
      const chunks = Number(error.meta["corrupt_chunks"] ?? 0);
      this.#damagedChunks += chunks;
      log.error("an artifact is damaged on this disk", { digest, corrupt_chunks: chunks });
      for (const artifact of artifacts) await this.#repair(artifact);
      if (!artifacts.some(({ artifact_id }) => this.#damaged.has(artifact_id))) return;
      const { clock, retryMs = RETRY_MS } = this.#deps;
      const failures = (retry?.failures ?? 0) + 1;
      const pauseMs = backoffMs({ firstMs: retryMs, maxMs: PAUSE_MS }, failures);
      const timer = clock.after(pauseMs, () => this.#checkNow(digest));
      this.#retries.set(digest, { failures, timer });
    }
  }

  async #pace(bytes: number, rateBps: number): Promise<void> {
    this.#checkedBytes += bytes;
    if (rateBps === Infinity) return;
    await this.#deps.clock.sleep((bytes / rateBps) * 1_000, { signal: this.#abort.signal });
  }

  async #repair(artifact: ArtifactRecord): Promise<void> {
    const { swarm, log, facts } = this.#deps;
    const { signal } = this.#abort;
    const { artifact_id } = artifact;
    const fields = { artifact_id, digest: artifact.digest };
    try {
      if (!this.#isHeldElsewhere(artifact)) {
        throw new AppError("fetch_failed", `no other node has artifact ${artifact_id}`);
      }
      await swarm.fetch(artifact, { signal });
      this.#repaired++;
      this.#damaged.delete(artifact_id);
      log.info("a damaged artifact was repaired with chunks of other nodes", fields);
    } catch (error) {
      signal.throwIfAborted();
      this.#damaged.add(artifact_id);
      log.error("a damaged artifact could not be repaired", {
        ...fields,
        reason: errorText(error),
      });
      if (facts.get("holding", artifact_id) !== undefined) {
        // A disk that damages files may refuse this write too. The next attempt repeats it.
        await facts.put("holding", artifact_id, undefined).catch(() => undefined);
      }
    }
  }

  #isHeldElsewhere({ artifact_id: id, digest }: ArtifactRecord): boolean {
    const { catalog, facts } = this.#deps;
    for (const { owner, value } of catalog.list("holding", { id })) {
      if (owner !== facts.nodeId && value?.digest === digest && value.complete) return true;
    }
    return this.#deps.isInBucket?.(digest) === true;
  }
}
