/** How busy the host's processors are. */
import { readFile } from "node:fs/promises";

/** Times of all processors in ticks. `os.cpus()` would also query the clock rate of each. */
async function readTicks(): Promise<{ all: number; idle: number } | undefined> {
  const stat = await readFile("/proc/stat", "utf8").catch(() => "");
  // The fields after the eighth are guests' times, which the first two already contain.
  const ticks = /^cpu +(.*)/.exec(stat)?.[1]?.split(" ").slice(0, 8).map(Number);
  if (ticks === undefined) return undefined;
  const [, , , idle = 0, waiting = 0] = ticks;
  return { all: ticks.reduce((sum, tick) => sum + tick, 0), idle: idle + waiting };
}

/**
 * Returns a function that gives the busy share of all processors since its previous call, from 0
 * to 1. It gives undefined where the system does not report that.
 */
export function createProcessorMeter(): () => Promise<number | undefined> {
  let previous = readTicks();
  return async () => {
    const next = readTicks();
    const [before, after] = await Promise.all([previous, next]);
    previous = next;
    if (before === undefined || after === undefined || !(after.all > before.all)) return undefined;
    return Math.min(1, Math.max(0, 1 - (after.idle - before.idle) / (after.all - before.all)));
  };
}
