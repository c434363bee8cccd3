/**
 * Collects unreferenced artifacts on every node. The first healthy member in rendezvous order takes
 * the steps in an artifact's record; this only avoids double work, because each step is decided
 * again inside the change. Every node removes its own copy of a CLEANUP_PENDING artifact as soon as
 * nothing needs it there. Every node that knows a reference takes a released artifact back, because
 * the first in order may be unable to read the reference.
 */
import { candidateOrder, gcStep, isMarked, takesAway } from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { RESYNC_MS, RETRY, type WorkQueue } from "../../../system/work/work-queue.ts";
import { stopAll } from "../../../system/work/work-queues.ts";
import type { Cleanup } from "./cleanup.ts";
import type { GraceTimes } from "./grace-times.ts";

export interface GcDeps extends NodeDeps<
  "queues" | "catalog" | "records" | "facts" | "nodes" | "isInTouch"
> {
  readonly cleanup: Cleanup;
  readonly grace: Pick<GraceTimes, "see">;
}

/** Groups changes that arrive together into one pass. */
const SETTLE_MS = 500;
/**
 * A pass reads all templates and artifacts, and a new node changes all templates and replicas. With
 * a fixed delay, the passes during such a change would cost the square of their number.
 */
const SETTLE_MS_PER_SCANNED = 0.5;
/** Artifacts per pass. The rest waits for the next round. */
const MAX_PER_PASS = 100;

const WATCHED = new Set(["artifact", "job", "holding", "node"]);
const WATCHED_IN_BULK = new Set(["template", "replica"]);
/**
 * Delay per turn. Nodes that know a reference write it in waves, twice as many each time, until one
 * has succeeded.
 */
const TURN_MS = 250;

export function startGc(deps: GcDeps): Pick<WorkQueue, "stop"> {
  const { catalog, records, facts, nodes, cleanup, grace, queues } = deps;
  /** By artifact id: the work that the last pass has found. */
  const due = new Map<string, () => Promise<void>>();
  /** References and artifacts that the last pass has read. */
  let scanned = 0;

  /** Takes back an artifact in use, unless a node before this one has done it. */
  const renew = async (id: string): Promise<void> => {
    const current = records.get("artifact", id);
    if (current === undefined) return;
    const sight = cleanup.sight(current, cleanup.references().get(id));
    if (gcStep(current, sight) === "renew") await cleanup.advance(id);
  };

  const pass = async (): Promise<void> => {
    const references = await cleanup.survey();
    const able = nodes.all().flatMap((node) => (node.healthy && !node.drained ? node.node_id : []));
    scanned = 0;
    for (const { length } of references.values()) scanned += length;
    due.clear();
    for (const artifact of records.list("artifact")) {
      scanned++;
      const { artifact_id: id, status } = artifact;
      const sight = cleanup.sight(artifact, references.get(id));
      const step = gcStep(artifact, sight);
      const turn =
        step === "none" ? -1 : [...candidateOrder(id, able), nodes.self].indexOf(nodes.self);
      const isInGrace = artifact.unreferenced_at !== undefined && status !== "CLEANUP_PENDING";
      if (isInGrace && sight.graceLeftMs <= RESYNC_MS)
        passes.addAfter(sight.graceLeftMs + 2 * SETTLE_MS);
      const mayStep = turn === 0 && (!takesAway(step) || deps.isInTouch());
      const mayClean =
        status === "CLEANUP_PENDING"
          ? sight.references.length === 0
          : status === "READY" && artifact.cleaned_by?.includes(facts.nodeId) === true;
      if (step === "renew" && isMarked(artifact)) {
        due.set(id, () => renew(id));
        steps.addAfter(TURN_MS * Math.ceil(Math.log2(turn + 1)), id);
      } else if ((mayStep || mayClean) && due.size < MAX_PER_PASS) {
        due.set(id, async () => {
          if (mayStep) await cleanup.advance(id);
          if (mayClean) await cleanup.clean(id);
        });
        steps.add(id);
      }
      // The change that has caused this pass may have removed the cause of a failure.
      if (steps.lastError(id) !== undefined && !steps.running(id)) steps.hurry(id);
    }
  };

  const steps = queues.start({
    name: "gc",
    concurrency: 5,
    retry: RETRY.bulk,
    isDue: (id) => due.has(id),
    run: (id) => due.get(id)?.(),
  });
  const passes: WorkQueue = queues.start({
    name: "gc-scan",
    settleMs: SETTLE_MS,
    resyncMs: RESYNC_MS,
    watch: () => [
      catalog.subscribe((entry) => {
        if (entry.kind === "artifact") grace.see(entry.id, records.get("artifact", entry.id));
        if (WATCHED.has(entry.kind)) passes.addAfter(SETTLE_MS);
        if (WATCHED_IN_BULK.has(entry.kind))
          passes.addAfter(Math.max(SETTLE_MS, scanned * SETTLE_MS_PER_SCANNED));
      }),
    ],
    list: () => [""],
    run: pass,
  });
  return { stop: () => stopAll([passes, steps]) };
}
