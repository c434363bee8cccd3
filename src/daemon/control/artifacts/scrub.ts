/**
 * Verifies the artifacts on this node: hashes their chunks slowly, one artifact after the other,
 * for as long as the daemon runs. A damaged artifact is no longer served, and is repaired with
 * chunks of other nodes. If none has them, the node withdraws its claim to hold the artifact, and
 * tries again later.
 */
import {
  AppError,
  isAppError,
  type ArtifactRecord,
  type ArtifactStore,
  type HashOptions,
} from "../../../domain/index.ts";
import type { Swarm } from "../../../gossip/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Facts } from "../records/records.ts";
import { RETRY, type WorkQueue } from "../work/work-queue.ts";
import { stopAll } from "../work/work-queues.ts";

/** Bytes read per second: 1 % of a core, 28 GB per hour, hardly noticeable on a disk. */
const RATE_BPS = 8 * 1024 * 1024;
/** Pause between two rounds. */
const PAUSE_MS = 60 * 60_000;
/** Delay after the start, when the node has more urgent work. */
const FIRST_MS = 60_000;

export interface ScrubDeps extends NodeDeps<"clock" | "log" | "queues" | "catalog"> {
  readonly facts: Pick<Facts, "nodeId" | "get" | "put">;
  readonly store: Pick<ArtifactStore, "inventory" | "verify">;
  readonly swarm: Pick<Swarm, "fetch" | "onDamaged">;
  /** Verifies the content store, in the same round and at the same pace. */
  readonly scrubContent?: (options: HashOptions) => Promise<void>;
  readonly isInBucket?: (digest: string) => boolean;
}

export function startScrub(deps: ScrubDeps): Pick<WorkQueue, "stop"> {
  const { store, swarm, queues, clock } = deps;
  const listHeld = () => store.inventory().map(({ artifact }) => artifact);
  const findHeld = (digest: string) => listHeld().filter((one) => one.digest === digest);
  const repairs: WorkQueue = queues.start({
    name: "artifact-repair",
    retry: RETRY.rebuild,
    watch: () => [swarm.onDamaged((digest) => repairs.hurry(digest))],
    // An artifact that is still being fetched is checked when it is complete.
    isDue: (digest) => findHeld(digest).length > 0,
    async run(digest, signal) {
      if (await isDamaged(deps, digest, signal)) await repair(deps, findHeld(digest), signal);
    },
  });
  const rounds: WorkQueue = queues.start({
    name: "scrub",
    async run(_key, signal) {
      const pace = (bytes: number) => clock.sleep((bytes / RATE_BPS) * 1_000, { signal });
      const checked = new Set<string>();
      for (const digest of new Set(listHeld().map((artifact) => artifact.digest))) {
        signal.throwIfAborted();
        await store.verify(digest, { signal, pace, checked }).catch(() => repairs.hurry(digest));
      }
      await deps.scrubContent?.({ signal, pace });
      rounds.addAfter(PAUSE_MS);
    },
  });
  rounds.addAfter(FIRST_MS);
  return { stop: () => stopAll([rounds, repairs]) };
}

/** Checks at full speed, because the artifact is served until the damage is found. */
async function isDamaged({ store, log }: ScrubDeps, digest: string, signal: AbortSignal) {
  try {
    await store.verify(digest, { signal });
    return false;
  } catch (error) {
    if (!isAppError(error, "artifact_corrupt")) throw error;
    const corrupt_chunks = Number(error.meta["corrupt_chunks"] ?? 0);
    log.error("an artifact is damaged on this disk", { digest, corrupt_chunks });
    return true;
  }
}

/** @param artifacts those that share the damaged file */
async function repair(deps: ScrubDeps, artifacts: readonly ArtifactRecord[], signal: AbortSignal) {
  const { swarm, log, facts } = deps;
  const errors: unknown[] = [];
  for (const artifact of artifacts) {
    const { artifact_id, digest } = artifact;
    try {
      if (!isHeldElsewhere(deps, artifact)) {
        const text = `artifact ${artifact_id} is damaged, and no other node has it`;
        throw new AppError("fetch_failed", text);
      }
      await swarm.fetch(artifact, { signal });
      log.info("a damaged artifact was repaired with chunks of other nodes", {
        artifact_id,
        digest,
      });
    } catch (error) {
      signal.throwIfAborted();
      errors.push(error);
      if (facts.get("holding", artifact_id) === undefined) continue;
      // A disk that damages files may refuse this write too. The next attempt repeats it.
      await facts.put("holding", artifact_id, undefined).catch(() => undefined);
    }
  }
  if (errors.length > 0) throw errors[0];
}

function isHeldElsewhere(deps: ScrubDeps, { artifact_id: id, digest }: ArtifactRecord): boolean {
  for (const { owner, value } of deps.catalog.list("holding", { id })) {
    if (owner !== deps.facts.nodeId && value?.digest === digest && value.complete) return true;
  }
  return deps.isInBucket?.(digest) === true;
}
