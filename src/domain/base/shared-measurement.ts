/** Lets any number of readers share a costly measurement. */
import type { Clock } from "./effects.ts";

/** Measuring then takes at most a twentieth of the time, and a quick measurement is always fresh. */
const REUSE_FACTOR = 20;

/**
 * The result measures only when it is called. It reuses the last value for a time that grows with
 * the measurement's duration, up to `maxReuseMs`. With `force`, the measurement begins after the call.
 */
export function shareMeasurement<T>(
  clock: Pick<Clock, "monotonic">,
  maxReuseMs: number,
  measure: () => Promise<T>,
): (options?: { readonly force: boolean }) => Promise<T> {
  let last: { readonly value: T; readonly untilMs: number } | undefined;
  let running: Promise<T> | undefined;
  const run = async (): Promise<T> => {
    const startMs = clock.monotonic();
    const value = await measure();
    const endMs = clock.monotonic();
    last = { value, untilMs: endMs + Math.min(maxReuseMs, (endMs - startMs) * REUSE_FACTOR) };
    return value;
  };
  return async (options) => {
    if (options?.force === true) await running?.catch(() => undefined);
    else if (last !== undefined && clock.monotonic() < last.untilMs) return last.value;
    return (running ??= run().finally(() => (running = undefined)));
  };
}
