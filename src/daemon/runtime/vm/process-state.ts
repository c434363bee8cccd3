/** Reads whether a VM's process runs, and for how long it has run. */
import { readFile, readdir } from "node:fs/promises";
import { join } from "node:path";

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
