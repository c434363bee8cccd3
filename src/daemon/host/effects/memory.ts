/** The host's memory, as far as this process and its children may use it. */
import { readFile } from "node:fs/promises";
import { totalmem } from "node:os";
import { join } from "node:path";
import { realClock } from "../../../system/clock.ts";
import { listGroupFolders, readProcFile } from "./own-limits.ts";

const KIBIBYTE = 1_024;

const numberIn = (path: string): number => Number(readProcFile(path).trim() || NaN);

/** Lists the cgroups of this process that have a memory limit. */
const listLimits = () =>
  listGroupFolders()
    .map((folder) => ({ folder, limit: numberIn(join(folder, "memory.max")) }))
    .filter(({ limit }) => !Number.isNaN(limit));

/** The host's memory, or the lowest limit of this cgroup and its ancestors. */
export const usableMemory = (): number =>
  Math.min(totalmem(), ...listLimits().map(({ limit }) => limit));

/** Limits change rarely, and each start of a sandbox asks for the free memory. */
const LIMITS_KEPT_MS = 2_000;
let known: { readonly limits: ReturnType<typeof listLimits>; readonly at: number } | undefined;

/**
 * Bytes that are free within the limits of this cgroup and its ancestors: containers and services
 * may have less than their host. Cached files do not count as used, because they can be reclaimed.
 */
async function leftByGroups(): Promise<number> {
  const at = realClock.monotonic();
  if (known === undefined || at - known.at > LIMITS_KEPT_MS) known = { limits: listLimits(), at };
  let left = Infinity;
  for (const { folder, limit } of known.limits) {
    // The kernel sums this file over all cgroups below, which takes long with many guests.
    const stat = await readFile(join(folder, "memory.stat"), "utf8").catch(() => "");
    const cached = Number(/^inactive_file (\d+)$/m.exec(stat)?.[1] ?? 0);
    const used = numberIn(join(folder, "memory.current"));
    left = Math.min(left, Math.max(0, limit - used + cached));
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
