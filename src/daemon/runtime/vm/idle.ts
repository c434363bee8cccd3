/**
 * Waits until a booted guest is idle. A guest that has just become ready still finishes parts of
 * its boot, and work in progress at the snapshot continues in every sandbox. Under emulation,
 * waiting halves the time to a sandbox's first answer.
 */
import { readFile } from "node:fs/promises";
import type { Clock } from "../../../domain/index.ts";

const WINDOW_MS = 250;
/** In hundredths of a second. A guest counts as idle at up to 8 % of a processor. */
const QUIET_TICKS = 2;
/** A guest that never becomes idle is snapshotted after this time. */
const LIMIT_MS = 3_000;

/** Processor time that a process has used, in hundredths of a second. Undefined when it is gone. */
async function usedTicks(pid: number): Promise<number | undefined> {
  const stat = await readFile(`/proc/${pid}/stat`, "utf8").catch(() => undefined);
  const fields = stat?.slice(stat.lastIndexOf(")") + 2).split(" ");
  return fields === undefined ? undefined : Number(fields[11]) + Number(fields[12]);
}

/** Resolves when the process has been nearly idle for a while, or after 3 s. */
export async function awaitQuiet(pid: number, clock: Clock, signal: AbortSignal): Promise<void> {
  const until = clock.monotonic() + LIMIT_MS;
  let before = await usedTicks(pid);
  while (before !== undefined && clock.monotonic() < until) {
    await clock.sleep(WINDOW_MS, { signal });
    const now = await usedTicks(pid);
    if (now === undefined || now - before <= QUIET_TICKS) return;
    before = now;
  }
}
