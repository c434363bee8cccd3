/**
 * Bounds the garbage of a daemon with a large catalog or many sandboxes. On a host with much
 * memory, V8 lets the heap grow to four times what is alive before it collects; that memory is
 * meant for sandboxes.
 */
import type { Catalog } from "../../domain/index.ts";

/** Below both counts the heap is small, and collecting more often would only cost time. */
const LARGE_CATALOG = { count: 20_000, growthPercent: 10 };
const MANY_SANDBOXES = { count: 200, growthPercent: 30 };
const PRESSURE_BYTES = 70 * 1024 * 1024;

/**
 * Sets the limit as soon as the catalog is large, which can happen within seconds of a join.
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
