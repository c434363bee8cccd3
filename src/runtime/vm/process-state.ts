/** Reads whether a VM's process runs, and for how long it has run. */
import { readFileSync } from "node:fs";
import { readFile, readdir } from "node:fs/promises";
import { join } from "node:path";
import { PAGE_BYTES } from "../memory/saved-memory.ts";

/** Linux gives processor time in hundredths of a second on every architecture. */
const TICK_MS = 10;

export interface ProcessUse {
  readonly cpuMs: number;
  readonly residentBytes: number;
}

function parseStat(stat: string): ProcessUse {
  // The process name in parentheses may contain blanks, so count fields after the last one.
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  return {
    cpuMs: (Number(fields[11]) + Number(fields[12])) * TICK_MS,
    residentBytes: Number(fields[21]) * PAGE_BYTES,
  };
}

/** Processor time that a process has used. Undefined when the process is gone. */
export const readCpuMs = (pid: number): Promise<number | undefined> =>
  readFile(`/proc/${pid}/stat`, "latin1").then(
    (stat) => parseStat(stat).cpuMs,
    () => undefined,
  );

/** Synchronous, which costs a tenth when all VMs are read. Undefined when the process is gone. */
export function readProcessUse(pid: number): ProcessUse | undefined {
  try {
    return parseStat(readFileSync(`/proc/${pid}/stat`, "latin1"));
  } catch {
    return undefined;
  }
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
