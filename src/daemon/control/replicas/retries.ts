/** Schedules retries after failures, by id, with pauses that double. */
import { backoffMs, findDiskFailure, isAppError, type Clock } from "../../../domain/index.ts";

/** Pauses before a retry when the cause may be transient: no holder, no space, no peer. */
const BACKOFF = { firstMs: 5_000, maxMs: 300_000 };

export const mayPass = (error: unknown): boolean =>
  (isAppError(error) && error.row.retryable) || findDiskFailure(error) !== undefined;

export class Retries {
  readonly #clock: Pick<Clock, "after" | "monotonic">;
  readonly #onDue: (id: string) => void;
  readonly #pending = new Map<string, { at: number; failures: number }>();

  constructor(clock: Pick<Clock, "after" | "monotonic">, onDue: (id: string) => void) {
    this.#clock = clock;
    this.#onDue = onDue;
  }

  /** Reports whether the last attempt since the start has failed. */
  has(id: string): boolean {
    return this.#pending.has(id);
  }

  isDue(id: string): boolean {
    const retry = this.#pending.get(id);
    return retry !== undefined && this.#clock.monotonic() >= retry.at;
  }

  later(id: string): void {
    const failures = (this.#pending.get(id)?.failures ?? 0) + 1;
    const pauseMs = backoffMs(BACKOFF, failures);
    this.#pending.set(id, { at: this.#clock.monotonic() + pauseMs, failures });
    this.#clock.after(pauseMs, () => this.#onDue(id));
  }

  forget(id: string): void {
    this.#pending.delete(id);
  }
}
