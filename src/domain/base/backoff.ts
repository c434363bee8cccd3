/** Exponential backoff. Callers add their own jitter, because they need different amounts. */

export interface BackoffPolicy {
  /** Pause after the first failure. */
  readonly firstMs: number;
  /** Longest pause. */
  readonly maxMs: number;
}

/** Returns the pause after `failures` consecutive failures, counted from 1. Each one doubles it. */
export const backoffMs = ({ firstMs, maxMs }: BackoffPolicy, failures: number): number =>
  // Without the limit on the exponent, a first pause of 0 would become 0 × Infinity.
  Math.min(maxMs, firstMs * 2 ** Math.min(failures - 1, 64));
