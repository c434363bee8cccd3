/** Bounds the wait for work that cannot be cancelled. The work goes on. */
import { AppError, untilAborted, type Clock } from "../../../domain/index.ts";

interface GuestLimit {
  readonly clock: Clock;
  readonly signal: AbortSignal;
  readonly limitMs: number;
  /** Completes "the guest did not …". */
  readonly what: string;
}

/** @throws AppError sandbox_unavailable at the limit; the signal's reason */
export function within<T>(work: Promise<T>, { clock, signal, limitMs, what }: GuestLimit) {
  const late = new AbortController();
  const timer = clock.after(limitMs, () => {
    const text = `the guest did not ${what} within ${limitMs / 1_000} s`;
    late.abort(new AppError("sandbox_unavailable", text));
  });
  return untilAborted(work, AbortSignal.any([signal, late.signal])).finally(() => timer.cancel());
}
