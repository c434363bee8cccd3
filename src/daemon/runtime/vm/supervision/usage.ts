/** Measures what the host spends on a sandbox. */
import { readFile, readdir } from "node:fs/promises";
import { join } from "node:path";
import type { DriverUse } from "../../../../domain/index.ts";

/** Linux gives processor time in hundredths of a second on every architecture. */
const TICK_MS = 10;

/** Processor time that a process has used. Undefined when the process is gone. */
export async function readCpuMs(pid: number): Promise<number | undefined> {
  const stat = await readFile(`/proc/${pid}/stat`, "utf8").catch(() => undefined);
  // The process name in parentheses may contain blanks, so count fields after the last one.
  const fields = stat?.slice(stat.lastIndexOf(")") + 2).split(" ");
  return fields && (Number(fields[11]) + Number(fields[12])) * TICK_MS;
}

/** The kernel's letter for the state of each of the process's threads. */
export async function readThreadStates(pid: number | undefined): Promise<string> {
  const tasks = `/proc/${pid}/task`;
  let states = "";
  for (const thread of await readdir(tasks).catch(() => [])) {
    const stat = await readFile(join(tasks, thread, "stat"), "utf8").catch(() => "");
    states += stat.charAt(stat.lastIndexOf(")") + 2);
  }
  return states;
}

/** Whether a thread of the process runs, or waits for a processor, at this moment. */
export const isRunnable = async (pid: number | undefined): Promise<boolean> =>
  (await readThreadStates(pid)).includes("R");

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
