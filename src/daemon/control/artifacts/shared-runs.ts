import { AppError, untilAborted } from "../../../domain/index.ts";

/**
 * Lets all callers with the same key wait for one run. The run continues when its callers give up,
 * so that a client with a short time limit succeeds at a later attempt.
 */
export class SharedRuns {
  readonly #runs = new Map<string, { done: Promise<void>; abort: AbortController }>();
  #stopReason: AppError | undefined;

  has = (key: string): boolean => this.#runs.has(key);

  /** @throws the error of the work; the signal's reason */
  async join(key: string, work: (signal: AbortSignal) => Promise<void>, signal?: AbortSignal) {
    if (this.#stopReason !== undefined) throw this.#stopReason;
    let run = this.#runs.get(key);
    if (run === undefined) {
      const abort = new AbortController();
      run = { abort, done: work(abort.signal).finally(() => this.#runs.delete(key)) };
      this.#runs.set(key, run);
    }
    await untilAborted(run.done, signal);
  }

  async stop(): Promise<void> {
    this.#stopReason = new AppError("daemon_draining", "the daemon is stopping");
    for (const { abort } of this.#runs.values()) abort.abort(this.#stopReason);
    await Promise.allSettled(Array.from(this.#runs.values(), ({ done }) => done));
  }
}
