/**
 * Makes stale replicas again, without a request. The first healthy member in rendezvous order takes
 * each step. The order only avoids double work: each step is decided again inside the change of the
 * record, and the second request for the same redo is refused.
 */
import {
  JOBS_BY_REQUEST,
  RESNAPSHOT,
  applyResnapshot,
  candidateOrder,
  errorText,
  isAppError,
  resnapshotCandidates,
  resnapshotStep,
  resnapshotView,
  resumeResnapshot,
  type ResnapshotRecord,
  type ResnapshotSight,
  type ResnapshotStep,
  type ResnapshotView,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { NOT_YET, type WorkQueue } from "../../../system/work/work-queue.ts";
import { compatTraits } from "./matrix-totals.ts";
import { trackTemplates } from "./template-results.ts";
import { listActiveJobs } from "../records/records.ts";

export interface ResnapshotDeps extends NodeDeps<
  "projectSuspensions" | "clock" | "log" | "queues" | "catalog" | "records" | "nodes"
> {
  /** Requests a redo of that node's replica. The root filesystem is kept. */
  readonly redo: (templateId: string, nodeId: string, requestId: string) => Promise<unknown>;
}

/** Groups changes that arrive together. */
const SETTLE_MS = 500;
const WATCHED = new Set(["template", "job", "replica", "node", "resnapshot"]);

type Turn = NonNullable<ResnapshotRecord["current"]>;

/** Tracks the templates with a stale replica on a node that makes such replicas again. */
const trackStale = (deps: ResnapshotDeps) =>
  trackTemplates(deps, {
    nodeTraits: (node) => [node.resnapshot_interval_ms, node.drained, ...compatTraits(node)],
    evaluate(template, nodes) {
      const replicaOn = (id: string) =>
        deps.catalog.get(id, "replica", template.template_id)?.value;
      const found = resnapshotCandidates(template, nodes, replicaOn);
      return found.length === 0 ? undefined : found;
    },
  });

/** Collects the local state for the rules in `domain`. */
function resnapshotSight(
  deps: ResnapshotDeps,
  candidates: ResnapshotSight["candidates"],
): ResnapshotSight {
  const { catalog, records, nodes, clock } = deps;
  const active = new Set(listActiveJobs(records).map((job) => job.template_id));
  const known = new Map(nodes.all().map((node) => [node.node_id, node]));
  return {
    template: (id) => records.get("template", id),
    node: (id) => known.get(id),
    candidates,
    replica: (nodeId, templateId) => catalog.get(nodeId, "replica", templateId)?.value,
    job: (requestId) => records.index(JOBS_BY_REQUEST).findAfter(requestId)?.value,
    hasActiveJob: (id) => active.has(id),
    isSuspended: (id) => deps.projectSuspensions?.isSuspended(records.get("template", id)) === true,
    lastUsedAt: (id) =>
      Array.from(catalog.list("refs", { id }), ({ value }) => value?.last_used_at ?? "")
        .sort()
        .at(-1) ?? "",
    now: clock.now(),
  };
}

export class ResnapshotWorker {
  readonly #deps: ResnapshotDeps;
  readonly #stale: ReturnType<typeof trackStale>;
  readonly #sight: () => ResnapshotSight;
  readonly queue: WorkQueue;

  constructor(deps: ResnapshotDeps) {
    this.#deps = deps;
    this.#stale = trackStale(deps);
    this.#sight = () => resnapshotSight(deps, this.#stale.read);
    this.queue = deps.queues.create({
      name: "resnapshot",
      settleMs: SETTLE_MS,
      watch: () => [
        deps.catalog.subscribe(({ kind }) => WATCHED.has(kind) && this.queue.add()),
        deps.nodes.onChange(() => this.queue.add()),
        ...(deps.projectSuspensions
          ? [deps.projectSuspensions.onChange(() => this.queue.add())]
          : []),
      ],
      list: () => [""],
      isDue: () => !this.#isIdle(),
      run: () => this.#step(),
    });
  }

  /** Resolves when `view` includes all changes. */
  caughtUp(): Promise<void> {
    return this.#stale.caughtUp();
  }

  view(): ResnapshotView {
    return resnapshotView(this.#record(), this.#sight(), this.#deps.nodes.all());
  }

  /** Continues after a failure. @throws AppError no_quorum */
  async resume(): Promise<ResnapshotView> {
    await this.#deps.records.update("resnapshot", RESNAPSHOT, resumeResnapshot);
    return this.view();
  }

  #record(): ResnapshotRecord | undefined {
    return this.#deps.records.get("resnapshot", RESNAPSHOT);
  }

  /** Skips the search when the feature is switched off. */
  #isIdle(): boolean {
    if (this.#record()?.current !== undefined) return false;
    return this.#deps.nodes.all().every((node) => node.resnapshot_interval_ms === undefined);
  }

  #isOurs(): boolean {
    const { nodes } = this.#deps;
    const healthy = nodes.all().filter((node) => node.healthy && !node.drained);
    const [first] = candidateOrder(
      RESNAPSHOT,
      healthy.map(({ node_id }) => node_id),
    );
    return first === nodes.self;
  }

  async #step(): Promise<unknown> {
    if (this.#stale.isBehind()) return this.queue.add();
    // The usual case must not read all jobs.
    if (this.#record()?.current === undefined && this.#stale.read().size === 0) return undefined;
    const step = resnapshotStep(this.#record(), this.#sight());
    if (step.step === "wait") return this.queue.addAfter(Math.max(step.ms, SETTLE_MS));
    if (step.step === "none" || !this.#isOurs()) return undefined;
    return step.step === "ask" ? this.#requestRedo(step.turn) : this.#write();
  }

  /** @param failed reason why the current step can't continue */
  async #write(failed?: { readonly turn: Turn; readonly error: string }): Promise<void> {
    const { records, clock, log } = this.#deps;
    let step: ResnapshotStep = { step: "none" };
    const written = await records.update("resnapshot", RESNAPSHOT, (current) => {
      const isOver =
        failed !== undefined && current?.current?.request_id === failed.turn.request_id;
      step = isOver
        ? { step: "fail", error: failed.error }
        : resnapshotStep(current, this.#sight());
      return applyResnapshot(current, step, clock.now());
    });
    const { current, failure } = written ?? {};
    log.info("making stale replicas again", { ...step, current, failure });
  }

  async #requestRedo(turn: Turn): Promise<unknown> {
    try {
      return await this.#deps.redo(turn.template_id, turn.node_id, turn.request_id);
    } catch (error) {
      if (isAppError(error, "template_attempt_in_progress")) return NOT_YET;
      if (isAppError(error) && error.row.retryable) throw error;
      return this.#write({ turn, error: errorText(error) });
    }
  }
}
