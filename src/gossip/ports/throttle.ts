/** Limits how often an event is logged, so that a peer that repeats itself cannot fill the log. */
import type { Clock } from "../../domain/index.ts";

/**
 * Beyond this number the oldest keys are forgotten, so that invented names cannot fill the memory.
 */
const KEYS_KEPT = 256;

/** @returns true for a key at most once in `periodMs` */
export function createThrottle(clock: Clock, periodMs = 60_000): (key: string) => boolean {
  const said = new Map<string, number>();
  return (key) => {
    const now = clock.monotonic();
    const last = said.get(key);
    if (last !== undefined && now - last < periodMs) return false;
    said.delete(key);
    said.set(key, now);
    const oldest = said.keys().next().value;
    if (said.size > KEYS_KEPT && oldest !== undefined) said.delete(oldest);
    return true;
  };
}
