/** Creates a thread's work queues, and reports on all of them. */
import { untilTick, type WorkQueueStatus } from "../../domain/index.ts";
import { WorkQueue, type Timer, type WorkDeps, type WorkKind } from "./work-queue.ts";

export class WorkQueues {
  readonly #deps: WorkDeps;
  readonly #active = new Set<WorkQueue>();
  readonly #ofOtherThreads = new Map<AbortSignal, readonly WorkQueueStatus[]>();
  /** By the second of the monotonic clock. */
  readonly #ticks = new Map<number, { callbacks: Set<() => void>; timer: Timer }>();

  constructor(deps: WorkDeps) {
    this.#deps = deps;
  }

  /** The caller starts and stops the queue. */
  create(kind: WorkKind): WorkQueue {
    return new WorkQueue({ ...this.#deps, active: this.#active, atTick: this.#atTick }, kind);
  }

  start(kind: WorkKind): WorkQueue {
    return this.create(kind).start();
  }

  /**
   * Repeats an activity, with a pause of `ms` before each run.
   * @returns a function that stops the repetition, and does not wait for the current run
   */
  every(name: string, ms: number, work: () => unknown): () => Promise<void> {
    const plan = () => this.#atTick(ms, () => queue.add());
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
    const own = [...this.#active].map((queue) => queue.status());
    return own.concat(...this.#ofOtherThreads.values());
  }

  /**
   * Includes another thread's queues in `status`, until that thread has ended.
   * @returns the function that takes each report of the thread
   */
  followThread(ended: AbortSignal): (queues: readonly WorkQueueStatus[]) => void {
    ended.addEventListener("abort", () => this.#ofOtherThreads.delete(ended));
    return (queues) => {
      if (!ended.aborted) this.#ofOtherThreads.set(ended, queues);
    };
  }

  /** Calls back after about `ms`. Queues share one timer for each tick, to keep idling cheap. */
  readonly #atTick = (ms: number, callback: () => void): Timer => {
    const { clock } = this.#deps;
    const delayMs = untilTick(clock, ms);
    const second = Math.round((clock.monotonic() + delayMs) / 1_000);
    const tick = this.#ticks.get(second) ?? {
      callbacks: new Set<() => void>(),
      timer: clock.after(delayMs, () => {
        this.#ticks.delete(second);
        for (const call of tick.callbacks) call();
      }),
    };
    this.#ticks.set(second, tick);
    tick.callbacks.add(callback);
    return {
      cancel: () => {
        if (!tick.callbacks.delete(callback) || tick.callbacks.size > 0) return;
        tick.timer.cancel();
        this.#ticks.delete(second);
      },
    };
  };
}

export async function stopAll(queues: readonly Pick<WorkQueue, "stop">[]): Promise<void> {
  await Promise.all(queues.map((queue) => queue.stop()));
}
