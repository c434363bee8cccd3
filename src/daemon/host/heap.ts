/**
 * Bounds the garbage of a daemon with a large catalog. On a host with much memory, V8 lets the heap
 * grow to four times what is alive before it collects; that memory is meant for sandboxes.
 */
import type { Catalog } from "../../domain/index.ts";

/** With fewer entries the heap is small, and collecting more often would only cost time. */
const LARGE_ENTRIES = 20_000;
const GROWTH_PERCENT = 10;
const PRESSURE_BYTES = 70 * 1024 * 1024;

/** Sets the limit as soon as the catalog is large, which can happen within seconds of a join. */
export function limitHeapGrowth(catalog: Pick<Catalog, "health" | "subscribe">): void {
  const check = (): void => {
    if (catalog.health().entries < LARGE_ENTRIES) return;
    unsubscribe();
    // V8 reads this flag after each full collection.
    process
      .getBuiltinModule("node:v8")
      .setFlagsFromString(`--heap-growing-percent=${GROWTH_PERCENT}`);
    // Until then the previous limit applies. Memory outside the heap starts an incremental
    // collection, and takes no RAM while nobody writes to it.
    Buffer.allocUnsafeSlow(PRESSURE_BYTES);
  };
  const unsubscribe = catalog.subscribe(check);
  check();
}
