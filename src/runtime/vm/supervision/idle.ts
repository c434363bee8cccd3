/**
 * Waits until a booted guest is idle. A guest that has just become ready still finishes parts of
 * its boot, and work in progress at the snapshot continues in every sandbox. Under emulation,
 * waiting halves the time to a sandbox's first response.
 */
import type { Clock } from "../../../domain/index.ts";
import { readCpuMs } from "../process-state.ts";

const WINDOW_MS = 250;
/** A guest counts as idle at up to 8 % of a processor. */
const MAX_IDLE_CPU_MS = 20;
/** A guest that never becomes idle is snapshotted after this time. */
const LIMIT_MS = 3_000;

/** Resolves when the process has been nearly idle for a while, or after 3 s. */
export async function awaitIdle(pid: number, clock: Clock, signal: AbortSignal): Promise<void> {
  const until = clock.monotonic() + LIMIT_MS;
  let before = await readCpuMs(pid);
  while (before !== undefined && clock.monotonic() < until) {
    await clock.sleep(WINDOW_MS, { signal });
    const now = await readCpuMs(pid);
    if (now === undefined || now - before <= MAX_IDLE_CPU_MS) return;
    before = now;
  }
}
