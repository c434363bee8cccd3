/** Bounds the wait for work that cannot be cancelled. The work goes on. */
import { AppError, type Clock } from "../../../domain/index.ts";

export function untilAborted<T>(work: Promise<T>, signal: AbortSignal): Promise<T> {
  return new Promise((resolve, reject) => {
    const onAbort = () => reject(signal.reason as Error);
    if (signal.aborted) onAbort();
    signal.addEventListener("abort", onAbort, { once: true });
    void work.then(resolve, reject).finally(() => signal.removeEventListener("abort", onAbort));
  });
}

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
