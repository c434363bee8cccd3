/** Bounds the wait for work: by a time, by a signal, or by both. */
import type { Clock } from "./effects.ts";

export interface TimeLimit {
  readonly clock: Pick<Clock, "after">;
  readonly ms: number;
  /** Ends the wait earlier, with the signal's reason as the error. */
  readonly signal?: AbortSignal | undefined;
}

export interface FailingTimeLimit extends TimeLimit {
  /** Called when the time is over. */
  readonly toError: () => Error;
}

/** A promise goes on after the wait has ended. A function gets a signal that aborts then. */
type Work<T> = Promise<T> | ((signal: AbortSignal) => Promise<T>);

/** Returns the work's result. When the time is over, throws the limit's error. */
export function withTimeLimit<T>(work: Work<T>, limit: FailingTimeLimit): Promise<T>;
/** Returns the work's result, or undefined when the time is over. */
export function withTimeLimit<T>(work: Work<T>, limit: TimeLimit): Promise<T | undefined>;
export function withTimeLimit<T>(
  work: Work<T>,
  { clock, ms, signal, toError }: TimeLimit & Partial<FailingTimeLimit>,
): Promise<T | undefined> {
  return new Promise((resolve, reject) => {
    let cancellation: AbortController | undefined;
    const running =
      typeof work === "function" ? work((cancellation = new AbortController()).signal) : work;
    const release = () => {
      timer.cancel();
      signal?.removeEventListener("abort", onAbort);
    };
    const giveUp = (error: Error | undefined) => {
      release();
      if (error === undefined) resolve(undefined);
      else reject(error);
      cancellation?.abort(error);
    };
    const onAbort = () => giveUp(signal?.reason as Error);
    const timer = clock.after(ms, () => giveUp(toError?.()));
    running.then(release, release);
    running.then(resolve, reject);
    if (signal?.aborted === true) onAbort();
    else signal?.addEventListener("abort", onAbort);
  });
}

/** Waits for work that others wait for as well, so the signal ends only this wait. */
export function untilAborted<T>(work: Promise<T>, signal: AbortSignal | undefined): Promise<T> {
  if (signal === undefined) return work;
  return new Promise((resolve, reject) => {
    const onAbort = () => reject(signal.reason as Error);
    if (signal.aborted) onAbort();
    signal.addEventListener("abort", onAbort, { once: true });
    work.then(resolve, reject).finally(() => signal.removeEventListener("abort", onAbort));
  });
}
