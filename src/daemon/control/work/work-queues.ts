/** Creates a node's work queues, and reports on all of them. */
import { untilTick, type WorkQueueStatus } from "../../../domain/index.ts";
import { WorkQueue, type WorkDeps, type WorkKind } from "./work-queue.ts";

export class WorkQueues {
  readonly #deps: WorkDeps;
  readonly #active = new Set<WorkQueue>();

  constructor(deps: WorkDeps) {
    this.#deps = deps;
  }

  /** The caller starts and stops the queue. */
  create(kind: WorkKind): WorkQueue {
    return new WorkQueue(this.#deps, kind, this.#active);
  }

  start(kind: WorkKind): WorkQueue {
    return this.create(kind).start();
  }

  /**
   * Repeats an activity, with a pause of `ms` before each run.
   * @returns a function that stops the repetition, and does not wait for the current run
   */
  every(name: string, ms: number, work: () => unknown): () => Promise<void> {
    const plan = () => queue.addAfter(untilTick(this.#deps.clock, ms));
    const run = async () => {
      await work();
      plan();
    };
    const queue = this.start({ name, run, retry: { firstMs: ms, maxMs: ms } });
    plan();
    return async () => void queue.stop();
  }

  /** Several queues may have the same name. */
  status(): WorkQueueStatus[] {
    return [...this.#active].map((queue) => queue.status());
  }
}

export async function stopAll(queues: readonly Pick<WorkQueue, "stop">[]): Promise<void> {
  await Promise.all(queues.map((queue) => queue.stop()));
}
