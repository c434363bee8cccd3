/** Carries out the plan for each replica, and aborts work that is no longer wanted. */
import { AppError, wantedGeneration } from "../../../domain/index.ts";
import { RETRY, type WorkQueue } from "../../../system/work/work-queue.ts";
import type { ReplicaPlan } from "./replica-plan.ts";
import type { ReplicaDeps } from "./deps.ts";
import type { ReplicaNeeds } from "./replica-needs.ts";
import { AttemptFailed } from "./replica-maker.ts";

type Steps = Record<ReplicaPlan, (templateId: string, signal: AbortSignal) => unknown>;

export class ReplicaQueue {
  readonly queue: WorkQueue;
  readonly #needs: ReplicaNeeds;
  readonly #nodeId: string;
  readonly #plans = new Map<string, { plan: ReplicaPlan; generation: number | undefined }>();
  /** Work of callers, during which the queue leaves the template alone. */
  readonly #reserved = new Map<string, Promise<void>>();
  #isStopped = false;

  constructor({ queues, facts }: ReplicaDeps, needs: ReplicaNeeds, steps: Steps) {
    this.#needs = needs;
    this.#nodeId = facts.nodeId;
    this.queue = queues.create({
      name: "replicas",
      concurrency: Infinity,
      // The template's job has to see a failure before the next attempt replaces it.
      retry: { ...RETRY.transfer, firstMs: 5_000 },
      list: () => needs.list(),
      isDue: (id) => !this.#reserved.has(id) && needs.plan(id) !== "nothing",
      run: (id, signal) => this.#run(id, steps, signal),
    });
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await Promise.all([this.queue.stop(), ...this.#reserved.values()]);
  }

  /** Reacts to a change of the template, or of what its replica needs. */
  consider(id: string): void {
    const working = this.#plans.get(id);
    if (working === undefined) return this.#request(id);
    const template = this.#needs.wanted(id);
    const hasFailed = template?.status === "FAILED" && template.kind === "template";
    if (this.#wantedGeneration(id) === working.generation && !hasFailed) return;
    const reason = new AppError("job_cancelled", "the replica is no longer wanted on this node");
    this.queue.abort(id, reason);
  }

  /** The end of the current work on the template, if there is any. */
  running(id: string): Promise<void> | undefined {
    return this.#reserved.get(id) ?? this.queue.running(id);
  }

  planOf(id: string): ReplicaPlan | undefined {
    return this.#reserved.has(id) ? "make" : this.#plans.get(id)?.plan;
  }

  /** Runs a caller's work instead of the plan. @returns false if the template is not free */
  async reserve(id: string, work: () => Promise<void>): Promise<boolean> {
    if (this.running(id) !== undefined || this.#isStopped) return false;
    const done = work().finally(() => {
      this.#reserved.delete(id);
      this.consider(id);
    });
    this.#reserved.set(
      id,
      done.catch(() => undefined),
    );
    await done;
    return true;
  }

  /** Only the repetition of a failed attempt waits for its pause, but no removal or redo. */
  #request(id: string): void {
    const isNew = this.#needs.failed.has(id) && this.#needs.plan(id, "later") !== "nothing";
    if (isNew) this.queue.hurry(id);
    else this.queue.add(id);
  }

  #wantedGeneration(id: string): number | undefined {
    const template = this.#needs.wanted(id);
    return template && wantedGeneration(template, this.#nodeId);
  }

  async #run(id: string, steps: Steps, signal: AbortSignal): Promise<void> {
    const plan = this.#needs.plan(id);
    this.#plans.set(id, { plan, generation: this.#wantedGeneration(id) });
    try {
      await steps[plan](id, signal);
      this.#needs.failed.delete(id);
      this.#request(id);
    } catch (error) {
      this.#needs.failed.add(id);
      // Other errors wait in any case, because a write that fails now will fail a moment later.
      if (error instanceof AttemptFailed) this.#request(id);
      throw error;
    } finally {
      this.#plans.delete(id);
    }
  }
}
