/** The limits at which the kernel kills this process or its children for lack of memory. */
import { totalmem } from "node:os";
import { join } from "node:path";
import { listGroupFolders, readProcFile } from "./own-limits.ts";

export interface MemoryLimit {
  readonly bytes: number;
  /** Its reading takes long with many cgroups, because the kernel sums it over all of them. */
  readonly statPath: string;
  /** Returns what is left below the limit. Cached files count as free, because they can go. */
  toFreeBytes(stat: string): number;
}

const readNumber = (path: string): number => Number(readProcFile(path).trim() || NaN);

const sumFields = (stat: string, ...names: string[]): number =>
  names.reduce(
    (sum, name) => sum + Number(new RegExp(`^${name}:? +(\\d+)`, "m").exec(stat)?.[1] ?? 0),
    0,
  );

/** Cgroup v2 (Linux admin-guide/cgroup-v2.rst). */
function toUnifiedLimit(folder: string): MemoryLimit {
  const bytes = readNumber(join(folder, "memory.max"));
  return {
    bytes,
    statPath: join(folder, "memory.stat"),
    toFreeBytes: (stat) =>
      bytes -
      readNumber(join(folder, "memory.current")) +
      sumFields(stat, "active_file", "inactive_file", "slab_reclaimable"),
  };
}

/** Cgroup v1 does not tell which of the kernel's own memory can go, so none of it counts. */
function toLegacyLimit(folder: string): MemoryLimit {
  const bytes = readNumber(join(folder, "memory.limit_in_bytes"));
  return {
    bytes,
    statPath: join(folder, "memory.stat"),
    toFreeBytes: (stat) => bytes - sumFields(stat, "total_rss", "total_shmem"),
  };
}

export const hostMemory = (): MemoryLimit => ({
  bytes: totalmem(),
  statPath: "/proc/meminfo",
  toFreeBytes: (stat) =>
    stat.includes("MemAvailable") ? sumFields(stat, "MemAvailable") * 1_024 : Infinity,
});

/** Lists the limits of these cgroups that are below the host's memory. */
export const listGroupLimits = (
  unified = listGroupFolders(),
  legacy = listGroupFolders("memory"),
): MemoryLimit[] =>
  [...unified.map(toUnifiedLimit), ...legacy.map(toLegacyLimit)].filter(
    ({ bytes }) => bytes < totalmem(),
  );

/** Reports whether the kernel kills all processes of the cgroup together, as the kubelet asks. */
export const killsAllProcesses = (folders = listGroupFolders()): boolean =>
  folders.some((folder) => readNumber(join(folder, "memory.oom.group")) === 1);

/** The limits that the daemon keeps its guests from. The host's counts if a kill there ends all. */
export const listGuardedLimits = (): MemoryLimit[] => [
  ...listGroupLimits(),
  ...(killsAllProcesses() ? [hostMemory()] : []),
];
