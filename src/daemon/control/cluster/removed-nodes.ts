/**
 * Ends the sandbox operations of nodes that were removed from the cluster. Nobody can carry them
 * out any more, so they become FAILED, and waiting callers learn the reason. One of the remaining
 * nodes does this, and another one if that fails.
 */
import {
  AppError,
  candidateOrder,
  errorText,
  isActiveJob,
  isSandboxJob,
  type Clock,
  type JobRecord,
  type Log,
} from "../../../domain/index.ts";
import type { Nodes } from "../records/nodes.ts";
import { failSandboxJob, type SandboxJobDeps } from "../snapshots/sandbox-jobs.ts";

export interface RemovedNodesDeps extends SandboxJobDeps {
  readonly nodes: Pick<Nodes, "self" | "all" | "wasRemoved" | "onChange">;
  readonly clock: Pick<Clock, "now" | "after">;
  readonly log: Log;
}

/** Groups changes that arrive together. */
const SETTLE_MS = 250;
/** Pause after a failure, usually for lack of a quorum. */
const RETRY_MS = 2_000;

export class RemovedNodesWorker {
  readonly #deps: RemovedNodesDeps;
  readonly #unsubscribe: (() => void)[] = [];
  #timer: { cancel(): void } | undefined;
  #pass: Promise<void> = Promise.resolve();
  #stopped = false;

  constructor(deps: RemovedNodesDeps) {
    this.#deps = deps;
  }

  start(): void {
    const { catalog, nodes } = this.#deps;
    this.#unsubscribe.push(
      // A job may arrive after its node's removal.
      catalog.subscribe(({ kind, id }) => {
        if (kind !== "job") return;
        const job = this.#deps.records.get("job", id);
        if (job !== undefined && this.#isLeft(job)) this.#schedulePass(SETTLE_MS);
      }),
      nodes.onChange(() => this.#schedulePass(SETTLE_MS)),
    );
    this.#schedulePass(SETTLE_MS);
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    this.#timer?.cancel();
    for (const unsubscribe of this.#unsubscribe) unsubscribe();
    await this.#pass;
  }

  #schedulePass(milliseconds: number): void {
    if (this.#stopped) return;
    this.#timer ??= this.#deps.clock.after(milliseconds, () => {
      this.#timer = undefined;
      this.#pass = this.#pass.then(() => this.#settleAll());
    });
  }

  #isLeft(job: JobRecord): boolean {
    if (!isSandboxJob(job) || !isActiveJob(job)) return false;
    return this.#deps.nodes.wasRemoved(job.node_id ?? "");
  }

  /** Reports whether this node is the first one that can do it. */
  #isOurs({ job_id }: JobRecord): boolean {
    const { nodes } = this.#deps;
    const healthy = nodes.all().filter((node) => node.healthy);
    const names = healthy.map(({ node_id }) => node_id);
    return candidateOrder(job_id, names)[0] === nodes.self;
  }

  async #settleAll(): Promise<void> {
    for (const job of [...this.#deps.records.list("job")]) {
      if (this.#stopped) return;
      if (this.#isLeft(job) && this.#isOurs(job)) await this.#settle(job);
    }
  }

  async #settle({ job_id, node_id = "" }: JobRecord): Promise<void> {
    const { records, log } = this.#deps;
    const fields = { job_id, node_id };
    try {
      // Reads from a quorum, because another node may have taken the job over, or its node may be
      // back.
      const job = await records.read("job", job_id);
      if (job === undefined || !this.#isLeft(job)) return;
      const message = `${node_id}, which had to carry it out, was removed from the cluster`;
      await failSandboxJob(this.#deps, job, new AppError("job_interrupted", message));
      log.warn("an operation failed because its node was removed", fields);
    } catch (error) {
      const reason = errorText(error);
      log.warn("an operation of a removed node could not be ended yet", { ...fields, reason });
      this.#schedulePass(RETRY_MS);
    }
  }
}
