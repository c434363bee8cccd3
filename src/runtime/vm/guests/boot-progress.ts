/**
 * Tells a boot that hangs from a slow boot, by the VM's process. The console cannot tell, because a
 * healthy kernel is quiet, nor can processor time, because a kernel may hang in a loop. But a guest
 * that boots keeps touching new memory, or uses its disk.
 */
import { readFile } from "node:fs/promises";
import type { Clock } from "../../../domain/index.ts";
import { readCpuMs, readThreadStates } from "../process-state.ts";

/** Time is counted in periods, so that a stall of the daemon or the whole host does not count. */
const PERIOD_MS = 1_000;
/** A period counts only in part if the process waits for the host, and has run for less. */
const MIN_CPU_SHARE = 0.1;
const PROGRESS_MEMORY_KIB = 256;
/** In one period. The event loop of a hypervisor reads and writes less than this by itself. */
const PROGRESS_IO_BYTES = 65_536;

export interface ProcessWatch {
  readonly pid: number;
  readonly limitMs: number;
  readonly clock: Clock;
  readonly signal: AbortSignal;
}

/**
 * Resolves after the limit, not counting the time for which an overloaded host holds the process
 * up.
 * @param restarts asked after each period whether the time begins again
 * @throws the signal's reason
 */
export async function awaitProcessTime(
  { pid, limitMs, clock, signal }: ProcessWatch,
  restarts?: () => Promise<boolean>,
): Promise<void> {
  const periodMs = Math.min(PERIOD_MS, limitMs);
  let cpuMs = (await readCpuMs(pid)) ?? 0;
  for (let countedMs = 0; countedMs < limitMs;) {
    await clock.sleep(periodMs, { signal });
    const beforeMs = cpuMs;
    cpuMs = (await readCpuMs(pid)) ?? cpuMs;
    // A thread waits for a processor, or for the host's disk.
    const isHeldUp = /[RD]/.test(await readThreadStates(pid));
    countedMs += isHeldUp ? Math.min(periodMs, (cpuMs - beforeMs) / MIN_CPU_SHARE) : periodMs;
    if ((await restarts?.()) === true) countedMs = 0;
  }
}

async function sumFields(path: string, field: RegExp): Promise<number> {
  const text = await readFile(path, "utf8").catch(() => "");
  return [...text.matchAll(field)].reduce((sum, [, value]) => sum + Number(value), 0);
}

/**
 * Resolves when the process has made no progress for the limit.
 * @param awaitsImage whether the guest waits for a download, which another boot would not shorten
 * @throws the signal's reason
 */
export function awaitStall(watch: ProcessWatch, awaitsImage: () => boolean): Promise<void> {
  const last = { memoryKib: 0, ioBytes: 0 };
  return awaitProcessTime(watch, async () => {
    const memoryKib = await sumFields(`/proc/${watch.pid}/status`, /^VmRSS:\s*(\d+)/gm);
    const ioBytes = await sumFields(`/proc/${watch.pid}/io`, /^[rw]char: (\d+)/gm);
    const hasGrown = memoryKib - last.memoryKib >= PROGRESS_MEMORY_KIB;
    const usesDisk = ioBytes - last.ioBytes >= PROGRESS_IO_BYTES;
    // The host may take memory back.
    last.memoryKib = hasGrown ? memoryKib : Math.min(memoryKib, last.memoryKib);
    last.ioBytes = ioBytes;
    return hasGrown || usesDisk || awaitsImage();
  });
}
