// Reads the processor time of processes, in seconds. Each function throws when the process is gone.
import { execFileSync } from "node:child_process";
import { readFileSync, readdirSync } from "node:fs";
import { cpus } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";
import { importTypeScript } from "./typescript.mjs";

const TICKS_PER_SECOND = Number(execFileSync("getconf", ["CLK_TCK"], { encoding: "utf8" }));

/** @param at position in /proc/PID/stat, after the name, of a user time; the system time follows */
function readTimes(pid, at) {
  const stat = readFileSync(`/proc/${pid}/stat`, "utf8");
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  return (Number(fields[at]) + Number(fields[at + 1])) / TICKS_PER_SECOND;
}

export const readCpuS = (pid) => readTimes(pid, 11);

/** Counts only children that have ended. */
export const readChildrenCpuS = (pid) => readTimes(pid, 13);

/** Of a daemon's spawners, and of the VMs that have ended, which are their children. */
export function readSpawnersCpuS(daemonPid) {
  const pattern = new RegExp(`^\\d+ \\(spawner-\\S+\\) \\S ${daemonPid} `);
  const isSpawner = (name) => {
    try {
      return pattern.test(readFileSync(`/proc/${name}/stat`, "utf8"));
    } catch {
      return false;
    }
  };
  const spawners = readdirSync("/proc").filter(isSpawner);
  return spawners.reduce((sum, pid) => sum + readCpuS(pid) + readChildrenCpuS(pid), 0);
}

export const { readMainThreadS } = await importTypeScript("src/cli/host-check/processes.ts");

/** Of the whole machine. The load average would also count work that has just ended. */
export async function measureIdleCores(sampleMs) {
  const readIdleMs = () => cpus().reduce((sum, { times }) => sum + times.idle, 0);
  const [before, began] = [readIdleMs(), performance.now()];
  await sleep(sampleMs);
  return (readIdleMs() - before) / (performance.now() - began);
}
