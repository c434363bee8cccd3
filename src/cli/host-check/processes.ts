/** Reads a daemon's and its VMs' processes from /proc, for `doctor --sandboxes` and the benches. */
import { readFileSync, readdirSync, readlinkSync } from "node:fs";
import { join } from "node:path";
import { realClock } from "../../system/clock.ts";

/** Longer than the pause after which the warm pool replaces a VM. */
const POOL_SAMPLE_MS = 750;

/** Lists the processes whose working directory begins with the path. */
export const listProcesses = (path: string): string[] =>
  readdirSync("/proc").filter((name) => {
    try {
      return /^\d+$/.test(name) && readlinkSync(`/proc/${name}/cwd`).startsWith(path);
    } catch {
      return false;
    }
  });

/** Undefined if the process has ended. */
export function readStat(pid: string): { hasTerminal: boolean; cpuTicks: number } | undefined {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, "utf8");
    const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
    return { hasTerminal: fields[4] !== "0", cpuTicks: Number(fields[11]) + Number(fields[12]) };
  } catch {
    return undefined;
  }
}

/** Returns the processor time of the main thread alone, by the scheduler's exact count. */
export const readMainThreadS = (pid: number): number =>
  Number(readFileSync(`/proc/${pid}/task/${pid}/schedstat`, "utf8").split(" ")[0]) / 1e9;

/** Leaves out the only mappings that are writable and executable, which hold translated code. */
export function readPrivateMib({ pid }: { pid?: number }): number {
  const mappings = readFileSync(`/proc/${pid}/smaps`, "utf8").matchAll(
    /^\w+-\w+ (\S+)[^]*?^Anonymous: +(\d+)/gm,
  );
  return [...mappings].reduce(
    (sum, [, mode = "", kib]) => sum + (mode.startsWith("rwx") ? 0 : Number(kib) / 1_024),
    0,
  );
}

/** Resolves when no process of the warm pool starts, ends or runs, which would slow a measurement. */
export async function untilPoolIsIdle(daemon: {
  readonly dataDir: string;
  readonly signal?: AbortSignal;
}): Promise<void> {
  for (let before: string | undefined; ;) {
    const now = listProcesses(join(daemon.dataDir, "sandboxes/.waiting"))
      .map((pid) => `${pid} ${readStat(pid)?.cpuTicks}`)
      .join();
    if (now === before) return;
    before = now;
    await realClock.sleep(POOL_SAMPLE_MS, daemon);
  }
}
