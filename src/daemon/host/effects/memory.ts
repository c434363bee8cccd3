/** The host's memory, as far as this process and its children may use it. */
import { readFile } from "node:fs/promises";
import { totalmem } from "node:os";
import { join } from "node:path";
import { listGroupFolders, readProcFile } from "./own-limits.ts";

const KIBIBYTE = 1_024;

const numberIn = async (path: string): Promise<number> =>
  Number((await readFile(path, "utf8").catch(() => "")).trim() || NaN);

/** The host's memory, or the lowest limit of this cgroup and its ancestors. */
export function usableMemory(): number {
  const limits = listGroupFolders().map((folder) =>
    Number(readProcFile(join(folder, "memory.max")).trim() || NaN),
  );
  return Math.min(totalmem(), ...limits.filter((limit) => !Number.isNaN(limit)));
}

/**
 * Bytes that are free within the limits of this cgroup and its ancestors: containers and services
 * may have less than their host. Cached files do not count as used, because they can be reclaimed.
 */
async function leftByGroups(): Promise<number> {
  let left = Infinity;
  for (const folder of listGroupFolders()) {
    const limit = await numberIn(join(folder, "memory.max"));
    if (!Number.isNaN(limit)) {
      const stat = await readFile(join(folder, "memory.stat"), "utf8").catch(() => "");
      const cached = Number(/^inactive_file (\d+)$/m.exec(stat)?.[1] ?? 0);
      const used = await numberIn(join(folder, "memory.current"));
      left = Math.min(left, Math.max(0, limit - used + cached));
    }
  }
  return left;
}

/**
 * Bytes that new processes can use without swapping. Infinity when the system does not report it.
 */
export async function availableMemory(): Promise<number> {
  const meminfo = readProcFile("/proc/meminfo");
  const available = /^MemAvailable:\s+(\d+) kB/m.exec(meminfo)?.[1];
  const ofHost = available === undefined ? Infinity : Number(available) * KIBIBYTE;
  return Math.min(ofHost, await leftByGroups());
}
