// Waits for a daemon's warm pool, whose work would otherwise slow down what it is compared with.
import { readdirSync, readlinkSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { readCpuS } from "./processor-time.mjs";

/** Longer than the pause after which the pool replaces a VM. */
const SAMPLE_MS = 750;

/** Lists the processes whose working directory is below the folder. */
export const listProcesses = (dir) =>
  readdirSync("/proc").filter((name) => {
    try {
      return readlinkSync(`/proc/${name}/cwd`).startsWith(dir);
    } catch {
      return false;
    }
  });

function sample(dir) {
  try {
    return listProcesses(dir)
      .map((pid) => `${pid} ${readCpuS(pid)}`)
      .join();
  } catch {
    return undefined;
  }
}

/** Resolves when no process of the pool starts, ends or runs. */
export async function untilPoolIsIdle({ dataDir }) {
  const dir = join(dataDir, "sandboxes/.waiting");
  for (let before; ;) {
    const now = sample(dir);
    if (now !== undefined && now === before) return;
    before = now;
    await sleep(SAMPLE_MS);
  }
}
