/** Measures what the host spends on a sandbox. */
import { readFile } from "node:fs/promises";
import type { DriverUse } from "../../../domain/index.ts";
import { readCpuMs } from "../process-state.ts";

export async function measureUsage(diskBytes: number, pid: number | undefined): Promise<DriverUse> {
  if (pid === undefined) return { diskBytes };
  const [cpuMs, memory] = await Promise.all([readCpuMs(pid), readMemory(pid)]);
  if (cpuMs === undefined || memory === undefined) return { diskBytes };
  return { cpuMs, ...memory, diskBytes };
}

/**
 * Reads a process's proportional share of memory, and the memory that it has written, which ends
 * with it. Undefined when the process is gone. Costly, because the kernel walks all page tables.
 */
async function readMemory(pid: number) {
  const text = await readFile(`/proc/${pid}/smaps_rollup`, "utf8").catch(() => undefined);
  if (text === undefined) return undefined;
  const bytes = (line: RegExp) => Number(line.exec(text)?.[1] ?? 0) * 1_024;
  return {
    memoryBytes: bytes(/^Pss:\s+(\d+) kB/m),
    ownMemoryBytes: bytes(/^Private_Dirty:\s+(\d+) kB/m),
  };
}

/**
 * Returns the number of distinct processes that exist, and the sum of their proportional set sizes.
 */
export async function measureMemory(
  candidates: readonly number[],
): Promise<{ pids: number; bytes: number }> {
  let pids = 0;
  let bytes = 0;
  for (const pid of new Set(candidates)) {
    const memory = await readMemory(pid);
    if (memory === undefined) continue;
    pids++;
    bytes += memory.memoryBytes;
  }
  return { pids, bytes };
}
