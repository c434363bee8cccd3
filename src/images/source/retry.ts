/**
 * Repeats failed requests with exponential, randomised delays, or after the delay that the server
 * requests.
 */
import { backoffMs } from "../../domain/core.ts";
import type { AppError, Clock, Random } from "../../domain/index.ts";
import { SOURCE_LIMITS } from "../../formats/oci/limits.ts";
import { HeadTimeout } from "./transport.ts";

/**
 * Failure that may disappear after a retry. `failure` is the error for the caller if it does not.
 */
export class TransientFailure extends Error {
  override readonly name = "TransientFailure";
  readonly failure: AppError;
  readonly retryAfterMs: number | undefined;

  constructor(failure: AppError, retryAfterMs?: number) {
    super(failure.message, { cause: failure });
    this.failure = failure;
    this.retryAfterMs = retryAfterMs;
  }
}

/** The response 429. rate-limits.ts waits for its end, except at a mirror. */
export class TooManyRequests extends TransientFailure {}

export interface RetryPorts {
  readonly clock: Clock;
  readonly random: Random;
  /** Replaces `SOURCE_LIMITS.attempts`. */
  readonly attempts?: number;
}

/** Counts the attempts of one piece of work, and waits between them. */
export class Backoff {
  readonly #ports: RetryPorts;
  readonly #maxLateHeads: number;
  #failures = 0;
  #lateHeads = 0;

  /** @param maxLateHeads attempts that may end without the head of a response; they count apart */
  constructor(
    ports: RetryPorts,
    maxLateHeads = ports.attempts ?? SOURCE_LIMITS.lateHeads.document,
  ) {
    this.#ports = ports;
    this.#maxLateHeads = maxLateHeads;
  }

  /**
   * Multiplies the next attempt's time limit for the head. Some caches fetch a whole blob before they
   * respond, and begin again when their client leaves.
   */
  get headFactor(): number {
    return 2 ** this.#lateHeads;
  }

  /** Grants all attempts again after progress. */
  reset(): void {
    this.#failures = 0;
  }

  /**
   * Waits before the next attempt. Half of each delay is random, so that many interrupted pulls
   * don't continue at the same time.
   * @throws the actual error if it is not transient or all attempts are used up
   */
  async wait(error: unknown, signal?: AbortSignal): Promise<void> {
    if (!(error instanceof TransientFailure)) throw error;
    if (error.failure.cause instanceof HeadTimeout) {
      if (++this.#lateHeads >= this.#maxLateHeads) throw error.failure;
      return;
    }
    this.#failures += 1;
    if (this.#failures >= (this.#ports.attempts ?? SOURCE_LIMITS.attempts)) throw error.failure;
    const { backoffBaseMs, backoffCapMs, retryAfterCapMs } = SOURCE_LIMITS;
    const full = backoffMs({ firstMs: backoffBaseMs, maxMs: backoffCapMs }, this.#failures);
    const share = (this.#ports.random.bytes(1)[0] ?? 0) / 255;
    const delayMs = full / 2 + (full / 2) * share;
    const requestedMs = Math.min(error.retryAfterMs ?? 0, retryAfterCapMs);
    await this.#ports.clock.sleep(
      Math.max(delayMs, requestedMs),
      signal === undefined ? {} : { signal },
    );
  }
}

export async function retrying<T>(
  ports: RetryPorts,
  signal: AbortSignal,
  work: (headFactor: number) => Promise<T>,
): Promise<T> {
  const backoff = new Backoff(ports);
  for (;;) {
    try {
      return await work(backoff.headFactor);
    } catch (error) {
      await backoff.wait(error, signal);
    }
  }
}

/** Parses `Retry-After` (seconds or a date) to milliseconds after `nowMs`. */
export function parseRetryAfter(value: string | undefined, nowMs: number): number | undefined {
  const text = value?.trim() ?? "";
  if (/^\d{1,9}$/.test(text)) return Number(text) * 1000;
  const atMs = text === "" ? Number.NaN : Date.parse(text);
  return Number.isNaN(atMs) ? undefined : Math.max(0, atMs - nowMs);
}
