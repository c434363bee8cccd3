/** Bounds the memory that the daemon's process keeps without using it. */
import type { Catalog } from "../../domain/index.ts";
import { loadAddon } from "../../system/programs.ts";

/** Below both counts the heap is small, and collecting more often would only cost time. */
const LARGE_CATALOG = { count: 20_000, growthPercent: 10 };
const MANY_SANDBOXES = { count: 200, growthPercent: 30 };
const PRESSURE_BYTES = 70 * 1024 * 1024;

/**
 * Bounds the garbage of a daemon with a large catalog or many sandboxes. On a host with much
 * memory, V8 lets the heap grow to four times what is alive before it collects; that memory is
 * meant for sandboxes. Sets the limit as soon as the catalog is large, which can happen within
 * seconds of a join.
 * @returns a function to call regularly with the number of this node's sandboxes
 */
export function limitHeapGrowth(
  catalog: Pick<Catalog, "health" | "subscribe">,
): (sandboxes: number) => void {
  let percent = Infinity;
  const limit = (count: number, step: typeof LARGE_CATALOG): boolean => {
    if (count < step.count || percent <= step.growthPercent) return false;
    percent = step.growthPercent;
    // V8 reads this flag after each full collection.
    process.getBuiltinModule("node:v8").setFlagsFromString(`--heap-growing-percent=${percent}`);
    // Until then the previous limit applies. Memory outside the heap starts an incremental
    // collection, and takes no RAM while nobody writes to it.
    Buffer.allocUnsafeSlow(PRESSURE_BYTES);
    return true;
  };
  const check = (): void => {
    if (limit(catalog.health().entries, LARGE_CATALOG)) unsubscribe();
  };
  const unsubscribe = catalog.subscribe(check);
  check();
  return (sandboxes) => void limit(sandboxes, MANY_SANDBOXES);
}

/** Above the buffers of bulk transfers, which would otherwise need new pages for each use. */
const OWN_MAPPING_BYTES = 2 * 1024 ** 2;
const MAX_ARENA_END_BYTES = 4 * 1024 ** 2;

interface Allocator {
  setThresholds(ownMappingBytes: number, maxArenaEndBytes: number): void;
  startTrim(): void;
}

/**
 * Bounds the free memory that glibc keeps for the daemon. Once a large buffer has been freed, glibc
 * takes such buffers from its arenas, of which it has up to eight for each core, and lets each
 * arena keep up to 64 MiB at its end. The short-lived threads of conversions visit all arenas.
 * @returns a function to call regularly, which returns the free pages inside the arenas
 */
export function limitFreeMemory(): () => void {
  const allocator = loadAddon<Allocator>("allocator");
  allocator.setThresholds?.(OWN_MAPPING_BYTES, MAX_ARENA_END_BYTES);
  return () => allocator.startTrim?.();
}
