/** Limits how often an event is logged, so that a peer that repeats itself cannot fill the log. */
import { LRUCache } from "lru-cache";
import type { Clock } from "../../domain/index.ts";

/**
 * Beyond this number the oldest keys are forgotten, so that invented names cannot fill the memory.
 */
const KEYS_KEPT = 256;

/** @returns true for a key at most once in `periodMs` */
export function createThrottle(clock: Clock, periodMs = 60_000): (key: string) => boolean {
  const said = new LRUCache<string, number>({ max: KEYS_KEPT });
  return (key) => {
    const now = clock.monotonic();
    const last = said.peek(key);
    if (last !== undefined && now - last < periodMs) return false;
    said.set(key, now);
    return true;
  };
}
