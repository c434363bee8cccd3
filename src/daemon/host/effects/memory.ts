/** The host's memory, as far as this process and its children may use it. */
import { readFile } from "node:fs/promises";
import { totalmem } from "node:os";
import { findMemoryMarginBytes, type HostIsolation } from "../../../domain/index.ts";
import { realClock } from "../../../system/clock.ts";
import {
  killsAllProcesses,
  listGroupLimits,
  listGuardedLimits,
  toFreeBytesWithSwap,
  type MemoryLimit,
} from "./memory-limits.ts";
import { readProcFile } from "../../../system/processes/own-limits.ts";

/** The host's memory, or the lowest limit of this cgroup and its ancestors. */
export const usableMemory = (): number =>
  Math.min(totalmem(), ...listGroupLimits().map(({ bytes }) => bytes));

export function describeMemoryLimit(): HostIsolation["memory_limit"] {
  const bytes = usableMemory();
  return { bytes, is_of_host: bytes === totalmem(), kills_all: killsAllProcesses() };
}

/** Limits change rarely, and each start of a sandbox asks for the free memory. */
const LIMITS_KEPT_MS = 2_000;
let known: { readonly limits: readonly MemoryLimit[]; readonly at: number } | undefined;

async function readLeast(toBytes: (limit: MemoryLimit, stat: string) => number): Promise<number> {
  const at = realClock.monotonic();
  if (known === undefined || at - known.at > LIMITS_KEPT_MS)
    known = { limits: listGuardedLimits(), at };
  let least = Infinity;
  for (const limit of known.limits) {
    // Only a cgroup's file takes long to read.
    const stat = limit.statPath.startsWith("/proc/")
      ? readProcFile(limit.statPath)
      : await readFile(limit.statPath, "utf8").catch(() => "");
    least = Math.min(least, toBytes(limit, stat));
  }
  return Math.max(0, least);
}

/** Bytes that no process uses. Infinity when the system does not report it. */
export const freeMemory = (): Promise<number> =>
  readLeast((limit, stat) => limit.toFreeBytes(stat));

/** Like `freeMemory`, for the bytes that guests can use before they reach the margin. */
export const availableMemory = (): Promise<number> =>
  readLeast((limit, stat) => toFreeBytesWithSwap(limit, stat) - findMemoryMarginBytes(limit.bytes));
