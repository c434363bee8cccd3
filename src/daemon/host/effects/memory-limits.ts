/** The limits at which the kernel kills this process or its children for lack of memory. */
import { existsSync } from "node:fs";
import { totalmem } from "node:os";
import { join } from "node:path";
import { findMemoryMarginBytes } from "../../../domain/index.ts";
import { listGroupFolders, readProcFile } from "../../../system/processes/own-limits.ts";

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
function toV1Limit(folder: string): MemoryLimit {
  const bytes = readNumber(join(folder, "memory.limit_in_bytes"));
  return {
    bytes,
    statPath: join(folder, "memory.stat"),
    toFreeBytes: (stat) => bytes - sumFields(stat, "total_rss", "total_shmem"),
  };
}

/** ZFS shrinks its cache down to `c_min` on demand, but `MemAvailable` counts that cache as used. */
function readZfsCacheBytes(path: string): number {
  const stat = readProcFile(path);
  // Each line has a name, the number of a type, and a value.
  return Math.max(0, sumFields(stat, "size +4") - sumFields(stat, "c_min +4"));
}

export function hostMemory(zfsPath = "/proc/spl/kstat/zfs/arcstats"): MemoryLimit {
  const [bytes, hasZfs] = [totalmem(), existsSync(zfsPath)];
  return {
    bytes,
    statPath: "/proc/meminfo",
    toFreeBytes: (stat) =>
      stat.includes("MemAvailable")
        ? sumFields(stat, "MemAvailable") * 1_024 + (hasZfs ? readZfsCacheBytes(zfsPath) : 0)
        : Infinity,
  };
}

/**
 * Like `toFreeBytes`, with the host's free swap for up to half of the margin. Swap keeps the kernel
 * from killing, but is no room for guests: a VM in its own cgroup is never swapped.
 */
export const toFreeBytesWithSwap = (limit: MemoryLimit, stat: string): number =>
  limit.toFreeBytes(stat) +
  Math.min(sumFields(stat, "SwapFree") * 1_024, findMemoryMarginBytes(limit.bytes) / 2);

/** Lists the limits of these cgroups that are below the host's memory. */
export const listGroupLimits = (
  unified = listGroupFolders(),
  v1Folders = listGroupFolders("memory"),
): MemoryLimit[] =>
  [...unified.map(toUnifiedLimit), ...v1Folders.map(toV1Limit)].filter(
    ({ bytes }) => bytes < totalmem(),
  );

/** Reports whether the kernel kills all processes of the cgroup together, as the kubelet asks. */
export const killsAllProcesses = (folders = listGroupFolders()): boolean =>
  folders.some((folder) => readNumber(join(folder, "memory.oom.group")) === 1);

/** The limits that the daemon keeps its guests from. */
export const listGuardedLimits = (): MemoryLimit[] => [...listGroupLimits(), hostMemory()];
