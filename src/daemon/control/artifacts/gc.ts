/**
 * Collects unreferenced artifacts on every node. The first healthy member in rendezvous order takes
 * the steps in an artifact's record; this only avoids double work, because each step is decided
 * again inside the change. Every node removes its own copy of a CLEANUP_PENDING artifact as soon as
 * nothing needs it there. Every node that knows a reference takes a released artifact back, because
 * the first in order may be unable to read the reference.
 */
import {
  defineIndex,
  selectIf,
  namedArtifacts,
  listJobArtifacts,
  type Entry,
  type JobRecord,
  type ReplicaStatus,
  type TemplateRecord,
  candidateOrder,
  gcStep,
  isMarked,
  takesAway,
} from "../../../domain/index.ts";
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

/** Groups the changes of an artifact that arrive together into one check. */
const SETTLE_MS = 500;
/**
 * Delay per turn. Nodes that know a reference write it in waves, twice as many each time, until one
 * has succeeded.
 */
const TURN_MS = 250;
/** Nothing reports that a node is in touch with the others again. */
const OUT_OF_TOUCH_MS = 2_000;

/** These may wait for something that has no event, such as the end of a file's use. */
const UNSETTLED_ARTIFACTS = defineIndex("artifact", ({ status }) =>
  selectIf(["PENDING", "BUILDING", "CLEANUP_PENDING"].includes(status)),
);

/** Lists the artifacts whose next step may depend on the entry. */
function listConcerned(entry: Entry | undefined): readonly string[] {
  if (entry?.kind === "artifact" || entry?.kind === "holding") return [entry.id];
  if (entry?.value === undefined) return [];
  if (entry.kind === "template") return namedArtifacts(entry.value as TemplateRecord);
  if (entry.kind === "job") return listJobArtifacts(entry.value as JobRecord);
  return entry.kind === "replica" ? [(entry.value as ReplicaStatus).artifact_id ?? []].flat() : [];
}

export function startGc(deps: GcDeps): Pick<WorkQueue, "stop"> {
  const { catalog, records, facts, nodes, cleanup, grace, queues } = deps;
  /** By artifact id: the work that the last check has found. */
  const due = new Map<string, () => Promise<void>>();

  const inspect = (id: string) => {
    const artifact = records.get("artifact", id);
    if (artifact === undefined) return undefined;
    const sight = cleanup.sight(artifact, cleanup.findReferences(id));
    const { status, unreferenced_at, cleaned_by = [] } = artifact;
    const isInGrace = unreferenced_at !== undefined && status !== "CLEANUP_PENDING";
    return {
      step: gcStep(artifact, sight),
      isMarked: isMarked(artifact),
      mayClean:
        status === "CLEANUP_PENDING"
          ? sight.references.length === 0
          : status === "READY" && cleaned_by.includes(facts.nodeId),
      /** Only if the grace period ends before the next pass over all artifacts. */
      graceLeftMs: isInGrace && sight.graceLeftMs <= RESYNC_MS ? sight.graceLeftMs : undefined,
    };
  };

  /** Takes back an artifact in use, unless a node before this one has done it. */
  const renew = async (id: string): Promise<void> => {
    if (inspect(id)?.step === "renew") await cleanup.advance(id);
  };

  const check = (id: string) => {
    due.delete(id);
    const found = inspect(id);
    if (found === undefined) return steps.forget(id);
    const { step, mayClean, graceLeftMs } = found;
    if (graceLeftMs !== undefined) checks.addAfter(graceLeftMs + 2 * SETTLE_MS, id);
    const able = nodes.all().flatMap((node) => (node.healthy && !node.drained ? node.node_id : []));
    const turn =
      step === "none" ? -1 : [...candidateOrder(id, able), nodes.self].indexOf(nodes.self);
    const mustWait = takesAway(step) && !deps.isInTouch();
    const mayStep = turn === 0 && !mustWait;
    if (step === "renew" && found.isMarked) {
      due.set(id, () => renew(id));
      steps.addAfter(TURN_MS * Math.ceil(Math.log2(turn + 1)), id);
    } else if (mayStep || mayClean) {
      due.set(id, async () => {
        if (mayStep) await cleanup.advance(id);
        if (mayClean) await cleanup.clean(id);
      });
      steps.add(id);
    }
    // The change that has caused this check may have removed the cause of a failure.
    if (steps.lastError(id) !== undefined && !steps.running(id)) steps.hurry(id);
    if (turn === 0 && mustWait) checks.addAfter(OUT_OF_TOUCH_MS, id);
  };

  const steps = queues.start({
    name: "gc",
    concurrency: 5,
    retry: RETRY.bulk,
    isDue: (id) => due.has(id),
    run: (id) => due.get(id)?.(),
  });
  const checks: WorkQueue = queues.start({
    name: "gc-scan",
    settleMs: SETTLE_MS,
    resyncMs: RESYNC_MS,
    watch: () => [
      catalog.subscribe((entry, previous) => {
        if (entry.kind === "artifact") grace.see(entry.id, records.get("artifact", entry.id));
        for (const id of [entry, previous].flatMap(listConcerned)) checks.add(id);
        if (entry.kind !== "node") return;
        for (const { id } of records.index(UNSETTLED_ARTIFACTS).listRows()) checks.add(id);
      }),
      // Members that come and go change the holders, and whose turn it is.
      nodes.onChange(() => checks.addAll()),
    ],
    list: () => Array.from(records.list("artifact"), ({ artifact_id }) => artifact_id),
    isDue(id) {
      const { step = "none", mayClean = false, graceLeftMs } = inspect(id) ?? {};
      return due.has(id) || step !== "none" || mayClean || graceLeftMs !== undefined;
    },
    run: check,
  });
  return { stop: () => stopAll([checks, steps]) };
}
