/**
 * Waits until a started guest is idle. A guest that has just become ready still finishes parts of
 * its start, and work in progress at the snapshot continues in every sandbox. Under emulation,
 * waiting halves the time to a sandbox's first response.
 */
import type { Clock } from "../../../domain/index.ts";
import { readCpuMs } from "../process-state.ts";

/**
 * For how long the guest must have been idle. A program without a probe may only be waiting between
 * two steps of its start.
 */
export const QUIET_MS = { probed: 100, unprobed: 250 } as const;
const SAMPLE_MS = 25;
/** A guest counts as idle at up to this share of a processor. */
const MAX_IDLE_SHARE = 0.1;
/** A guest that never becomes idle is snapshotted after this time. */
const LIMIT_MS = 3_000;

/** Resolves when the process has been nearly idle for `quietMs`, or after 3 s. */
export async function awaitIdle(
  pid: number,
  clock: Clock,
  signal: AbortSignal,
  quietMs: number = QUIET_MS.unprobed,
): Promise<void> {
  const until = clock.monotonic() + LIMIT_MS;
  const samples: number[] = [];
  while (clock.monotonic() < until) {
    const cpuMs = await readCpuMs(pid);
    if (cpuMs === undefined) return;
    const before = samples.at(-quietMs / SAMPLE_MS);
    if (before !== undefined && cpuMs - before <= quietMs * MAX_IDLE_SHARE) return;
    samples.push(cpuMs);
    await clock.sleep(SAMPLE_MS, { signal });
  }
}
