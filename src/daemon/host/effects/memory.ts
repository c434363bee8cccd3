/** The host's memory, as far as this process and its children may use it. */
import { readFile } from "node:fs/promises";
import { totalmem } from "node:os";
import { findMemoryMarginBytes, type HostIsolation } from "../../../domain/index.ts";
import { realClock } from "../../../system/clock.ts";
import {
  hostMemory,
  killsAllProcesses,
  listGroupLimits,
  listGuardedLimits,
  type MemoryLimit,
} from "./memory-limits.ts";
import { readProcFile } from "./own-limits.ts";

/** The host's memory, or the lowest limit of this cgroup and its ancestors. */
export const usableMemory = (): number =>
  Math.min(totalmem(), ...listGroupLimits().map(({ bytes }) => bytes));

/** Undefined where the daemon leaves a lack of memory to the kernel. */
export function describeMemoryLimit(): HostIsolation["memory_limit"] {
  if (listGuardedLimits().length === 0) return undefined;
  const bytes = usableMemory();
  return { bytes, is_of_host: bytes === totalmem(), kills_all: killsAllProcesses() };
}

/** Limits change rarely, and each start of a sandbox asks for the free memory. */
const LIMITS_KEPT_MS = 2_000;
let known: { readonly limits: readonly MemoryLimit[]; readonly at: number } | undefined;

/**
 * Bytes that new processes can use without swapping, and without the margin of a container's or a
 * service's limit. Infinity when the system does not report it.
 */
export async function availableMemory(): Promise<number> {
  const at = realClock.monotonic();
  if (known === undefined || at - known.at > LIMITS_KEPT_MS)
    known = { limits: listGuardedLimits(), at };
  const host = hostMemory();
  let left = host.toFreeBytes(readProcFile(host.statPath));
  for (const limit of known.limits) {
    const stat = await readFile(limit.statPath, "utf8").catch(() => "");
    left = Math.min(left, limit.toFreeBytes(stat) - findMemoryMarginBytes(limit.bytes));
  }
  return Math.max(0, left);
}
