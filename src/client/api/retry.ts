/** Waits for an overloaded daemon's Retry-After, so that a command can retry its request. */
import { randomInt } from "node:crypto";
import { OVERLOADED, type AppError } from "../../domain/core.ts";
import type { CliIo } from "./io.ts";

/** Longest sum of the pauses for one request. */
const MAX_RETRY_WAIT_MS = 30_000;
/** Greatest addition to a pause: commands that were refused together must not retry together. */
const JITTER_MS = 500;

interface FailedRequest {
  readonly error: AppError;
  readonly retryAfter: string | undefined;
  /** Sum of the earlier pauses for this request. */
  readonly waitedMs: number;
}

/**
 * Returns the milliseconds that it has paused. @throws the error if the request must not be retried
 */
export type OverloadRetry = (
  failure: FailedRequest,
  signal: AbortSignal | undefined,
) => Promise<number>;

export function createOverloadRetry(io: Pick<CliIo, "clock" | "err">): OverloadRetry {
  let hasWarned = false;
  return async ({ error, retryAfter, waitedMs }, signal) => {
    // Other errors have the header too, but their request may have had an effect.
    if (error.meta["reason"] !== OVERLOADED) throw error;
    const pauseMs = Math.max(1, Number(retryAfter) || 1) * 1_000 + randomInt(JITTER_MS);
    if (waitedMs + pauseMs > MAX_RETRY_WAIT_MS) throw error;
    if (!hasWarned) {
      io.err(
        `warning: the node is overloaded; trying again for up to ${MAX_RETRY_WAIT_MS / 1_000} s\n`,
      );
    }
    hasWarned = true;
    await io.clock.sleep(pauseMs, { signal });
    return pauseMs;
  };
}
