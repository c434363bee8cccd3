/**
 * Verifies the artifacts on this node: hashes their chunks slowly, one artifact after the other,
 * for as long as the daemon runs. Damage that it finds, or that a guest or another node reports,
 * is repaired at once, and a repair that fails is tried again later.
 */
import type { ArtifactStore, HashOptions } from "../../../domain/index.ts";
import type { Swarm } from "../../../gossip/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { RETRY, type WorkQueue } from "../../../system/work/work-queue.ts";
import { stopAll } from "../../../system/work/work-queues.ts";
import type { Repairs } from "./repairs.ts";

/** Bytes read per second: 1 % of a core, 28 GB per hour, hardly noticeable on a disk. */
const RATE_BPS = 8 * 1024 * 1024;
/** Pause between two rounds. */
const PAUSE_MS = 60 * 60_000;
/** Delay after the start, when the node has more urgent work. */
const FIRST_MS = 60_000;

export interface ScrubDeps extends NodeDeps<"clock" | "queues"> {
  readonly repairs: Repairs;
  readonly store: Pick<ArtifactStore, "inventory" | "verify" | "packed">;
  readonly swarm: Pick<Swarm, "onDamaged">;
  /** Verifies the content store, in the same round and at the same pace. */
  readonly scrubContent?: (options: HashOptions) => Promise<void>;
}

export function startScrub(deps: ScrubDeps): Pick<WorkQueue, "stop"> {
  const { store, swarm, queues, clock, repairs } = deps;
  const listHeld = () => store.inventory().map(({ artifact }) => artifact);
  const due: WorkQueue = queues.start({
    name: "artifact-repair",
    // A slow registry must not delay the repair of other images.
    concurrency: 4,
    retry: RETRY.rebuild,
    watch: () => [
      swarm.onDamaged((digest) => due.hurry(digest)),
      repairs.watch((digest, event) => {
        if (due.running(digest) !== undefined) return;
        if (event === "repaired") due.forget(digest);
        else due.add(digest);
      }),
    ],
    list: repairs.listDamaged,
    // An artifact that is still being fetched is checked when it is complete.
    isDue: (digest) => listHeld().some((artifact) => artifact.digest === digest),
    run: (digest, signal) => repairs.repair(digest, signal),
  });
  // Any pull, load or restore may bring lost chunks.
  const rechecks: WorkQueue = queues.start({
    name: "damaged-images",
    retry: RETRY.transfer,
    watch: () => (store.packed ? [store.packed.onChange(() => rechecks.add())] : []),
    isDue: () => repairs.listDamaged().length > 0,
    run: (_key, signal) => repairs.recheck(signal),
  });
  const rounds: WorkQueue = queues.start({
    name: "scrub",
    async run(_key, signal) {
      const pace = (bytes: number) => clock.sleep((bytes / RATE_BPS) * 1_000, { signal });
      const checked = new Set<string>();
      for (const digest of new Set(listHeld().map((artifact) => artifact.digest))) {
        signal.throwIfAborted();
        await store.verify(digest, { signal, pace, checked }).catch(() => due.hurry(digest));
      }
      await deps.scrubContent?.({ signal, pace });
      rounds.addAfter(PAUSE_MS);
    },
  });
  rounds.addAfter(FIRST_MS);
  return { stop: () => stopAll([rounds, due, rechecks]) };
}
