/**
 * Aligns periodic work. Waking an idle process costs more than most of this work itself, so all of
 * it is done together, at common ticks.
 */
import type { Clock } from "./effects.ts";

const TICK_MS = 1_000;

/**
 * Milliseconds until the tick nearest to `ms` from now, where `ms` is at least one second.
 * @returns a whole number, at most half a second off
 */
export function untilTick({ monotonic }: Pick<Clock, "monotonic">, ms: number): number {
  const now = monotonic();
  return Math.ceil(Math.round((now + ms) / TICK_MS) * TICK_MS - now);
}
