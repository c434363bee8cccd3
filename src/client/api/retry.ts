/** Decides how long a refused request waits for a daemon that is overloaded or restarts. */
import { randomInt } from "node:crypto";
import { OVERLOADED, type AppError } from "../../domain/core.ts";
import type { CliIo } from "./io.ts";

/** Longest sum of the pauses for one request. */
const MAX_RETRY_WAIT_MS = 30_000;
/** Greatest addition to a pause: commands that were refused together must not retry together. */
const JITTER_MS = 500;
/** Clients of MCP give up on a tool after a minute, and should get the error before that. */
const MAX_RESTART_MS = 45_000;
const RESTART_PAUSE_MS = { min: 100, max: 1_000 };

interface FailedRequest {
  readonly error: AppError;
  readonly retryAfter: string | undefined;
  /** Sum of the earlier pauses for this request. */
  readonly waitedMs: number;
  /** A restart of the daemon explains the failure, and the request is safe to repeat. */
  readonly isRestart?: boolean;
  /** How many responses the client has got from the daemon. */
  readonly responses?: number;
}

/**
 * Returns the milliseconds that it has paused. @throws the error if the request must not be retried
 */
export type Retry = (failure: FailedRequest, signal: AbortSignal | undefined) => Promise<number>;

export function createOverloadRetry(io: Pick<CliIo, "clock" | "err">): Retry {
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

/** For long-lived clients. Waits for an overloaded daemon, and for one that has responded before. */
export function createRestartRetry(io: Pick<CliIo, "clock" | "err">): Retry {
  const awaitCapacity = createOverloadRetry(io);
  /** All requests share the time limit, so that a series of calls does not wait for each call. */
  let outage = { responses: 0, beganAt: 0, seenAt: 0 };
  return async (failure, signal) => {
    const { error, waitedMs, isRestart = false, responses = 0 } = failure;
    if (!isRestart || responses === 0) return awaitCapacity(failure, signal);
    const now = io.clock.monotonic();
    // The daemon may have been back while no call was made. A slow attempt is no such gap.
    const hasGap = waitedMs === 0 && now - outage.seenAt >= MAX_RESTART_MS;
    const isSame = responses === outage.responses && !hasGap;
    outage = { responses, beganAt: isSame ? outage.beganAt : now, seenAt: now };
    if (Math.max(waitedMs, now - outage.beganAt) >= MAX_RESTART_MS) throw error;
    const { min, max } = RESTART_PAUSE_MS;
    const pauseMs = Math.min(max, min + waitedMs / 2) + randomInt(min);
    await io.clock.sleep(pauseMs, { signal });
    return pauseMs;
  };
}
