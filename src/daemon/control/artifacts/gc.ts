/**
 * Collects unreferenced artifacts on every node. The first healthy member in rendezvous order takes
 * the steps in an artifact's record; this only avoids double work, because each step is decided
 * again inside the change. Every node removes its own copy of a CLEANUP_PENDING artifact as soon as
 * nothing needs it there. Every node that knows a reference takes a released artifact back, because
 * the first in order may be unable to read the reference.
 */
import PQueue from "p-queue";
import {
  candidateOrder,
  errorText,
  gcStep,
  isAppError,
  isMarked,
  takesAway,
  type ArtifactRecord,
  type Catalog,
  type Clock,
  type Log,
} from "../../../domain/index.ts";
import type { Cleanup } from "./cleanup.ts";
import type { GraceTimes } from "./grace-times.ts";
import type { Nodes } from "../records/nodes.ts";
import type { Facts, Records } from "../records/records.ts";

export interface GcDeps {
  readonly catalog: Catalog;
  readonly records: Records;
  readonly facts: Facts;
  readonly nodes: Nodes;
  readonly cleanup: Cleanup;
  readonly grace: Pick<GraceTimes, "see">;
  readonly clock: Clock;
  readonly log: Log;
  /** False while other nodes may know a reference that this node lacks. */
  readonly isInTouch: () => boolean;
}

/** Groups changes that arrive together into one pass. */
const SETTLE_MS = 500;
/**
 * A pass reads all templates and artifacts, and a new node changes all templates and replicas. With
 * a fixed delay, the passes during such a change would cost the square of their number.
 */
const SETTLE_MS_PER_SCANNED = 0.5;
/** The daemon's regular round comes within this time. Only earlier deadlines need a timer. */
const SOON_MS = 30_000;
/** Artifacts per pass. The rest waits for the next round. */
const MAX_PER_PASS = 100;
const AT_ONCE = 5;

const WATCHED = new Set(["artifact", "job", "holding", "node"]);
const WATCHED_IN_BULK = new Set(["template", "replica"]);
/**
 * Delay per turn. Nodes that know a reference write it in waves, twice as many each time, until one
 * has succeeded.
 */
const TURN_MS = 250;

export class GcWorker {
  readonly #deps: GcDeps;
  #timer: { readonly delayMs: number; readonly pending: { cancel(): void } } | undefined;
  #deadline: { cancel(): void } | undefined;
  #unsubscribe: () => void = () => undefined;
  #pass: Promise<void> | undefined;
  /** Delay of the pass that was requested during the current pass. */
  #againMs: number | undefined;
  /** References and artifacts that the last pass has read. */
  #scanned = 0;
  #stopped = false;

  constructor(deps: GcDeps) {
    this.#deps = deps;
  }

  start(): void {
    this.#unsubscribe = this.#deps.catalog.subscribe((entry) => {
      if (entry.kind === "artifact") {
        this.#deps.grace.see(entry.id, entry.value as ArtifactRecord | undefined);
      }
      if (WATCHED.has(entry.kind)) this.reconcile();
      if (WATCHED_IN_BULK.has(entry.kind)) {
        this.#schedule(Math.max(SETTLE_MS, this.#scanned * SETTLE_MS_PER_SCANNED));
      }
    });
    this.reconcile();
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    this.#timer?.pending.cancel();
    this.#deadline?.cancel();
    this.#unsubscribe();
    await this.#pass;
  }

  /** Starts a pass soon. */
  reconcile(): void {
    this.#schedule(SETTLE_MS);
  }

  #schedule(delayMs: number): void {
    if (this.#stopped) return;
    if (this.#pass !== undefined) {
      this.#againMs = Math.min(this.#againMs ?? delayMs, delayMs);
      return;
    }
    if (this.#timer !== undefined && this.#timer.delayMs <= delayMs) return;
    this.#timer?.pending.cancel();
    const pending = this.#deps.clock.after(delayMs, () => {
      this.#timer = undefined;
      void this.pass();
    });
    this.#timer = { delayMs, pending };
  }

  /** Checks every artifact once. Continues with the others when one fails. */
  pass(): Promise<void> {
    this.#pass ??= this.#run().finally(() => {
      this.#pass = undefined;
      const delayMs = this.#againMs;
      this.#againMs = undefined;
      if (delayMs !== undefined) this.#schedule(delayMs);
    });
    return this.#pass;
  }

  async #run(): Promise<void> {
    const { records, cleanup, facts, isInTouch } = this.#deps;
    const references = await cleanup.survey();
    const queue = new PQueue({ concurrency: AT_ONCE });
    const work: Promise<unknown>[] = [];
    let soonest = Infinity;
    const order = this.#order();
    const artifacts = [...records.list("artifact")];
    this.#scanned = artifacts.length;
    for (const { length } of references.values()) this.#scanned += length;
    for (const artifact of artifacts) {
      const sight = cleanup.sight(artifact, references.get(artifact.artifact_id));
      const step = gcStep(artifact, sight);
      const turn = step === "none" ? 0 : order(artifact.artifact_id);
      const isSaved = step === "renew" && isMarked(artifact);
      if (isSaved) work.push(this.#save(artifact, turn));
      const isDue = step !== "none" && !isSaved && turn === 0;
      const mayStep = isDue && (!takesAway(step) || isInTouch());
      const mayClean =
        artifact.status === "CLEANUP_PENDING"
          ? sight.references.length === 0
          : artifact.status === "READY" && artifact.cleaned_by?.includes(facts.nodeId) === true;
      if (artifact.unreferenced_at !== undefined && artifact.status !== "CLEANUP_PENDING") {
        soonest = Math.min(soonest, sight.graceLeftMs);
      }
      if ((!mayStep && !mayClean) || work.length >= MAX_PER_PASS) continue;
      work.push(queue.add(() => this.#contain(artifact, mayStep, mayClean)));
    }
    await Promise.all(work);
    this.#watchDeadline(soonest);
  }

  /** Returns for an artifact id how many nodes act before this one. */
  #order(): (artifactId: string) => number {
    const { nodes } = this.#deps;
    const healthy = nodes.all().filter((node) => node.healthy && !node.drained);
    const ids = healthy.map(({ node_id }) => node_id);
    return (artifactId) => {
      const turn = candidateOrder(artifactId, ids).indexOf(nodes.self);
      return turn < 0 ? ids.length : turn;
    };
  }

  /** Takes back an artifact in use, unless a node before this one has done it. */
  async #save(artifact: ArtifactRecord, turn: number): Promise<void> {
    const { records, cleanup, clock } = this.#deps;
    const id = artifact.artifact_id;
    if (turn > 0) await clock.sleep(TURN_MS * Math.ceil(Math.log2(turn + 1)));
    const current = records.get("artifact", id);
    if (current === undefined || this.#stopped) return;
    const sight = cleanup.sight(current, cleanup.references().get(id));
    if (gcStep(current, sight) === "renew") await this.#contain(current, true, false);
  }

  async #contain(artifact: ArtifactRecord, mayStep: boolean, mayClean: boolean): Promise<void> {
    const { cleanup, log } = this.#deps;
    const id = artifact.artifact_id;
    try {
      if (mayStep) await cleanup.advance(id);
      if (mayClean) await cleanup.clean(id);
    } catch (error) {
      const level = isAppError(error) && error.row.retryable ? "debug" : "warn";
      log[level]("an artifact could not be collected; the next pass tries again", {
        artifact_id: id,
        reason: errorText(error),
      });
    }
  }

  #watchDeadline(milliseconds: number): void {
    this.#deadline?.cancel();
    if (this.#stopped || milliseconds > SOON_MS) return;
    const ms = milliseconds + SETTLE_MS;
    this.#deadline = this.#deps.clock.after(ms, () => this.reconcile());
  }
}
