/** Runs a file operation for each of many sandboxes. */
import { slices } from "../../../domain/index.ts";

/** File operations that run together. More would delay others in the thread pool. */
const BATCH_SIZE = 64;

/** Maps the items in their order. One request at a time would wake the daemon for each. */
export async function mapInBatches<T, R>(
  items: readonly T[],
  work: (item: T) => Promise<R>,
): Promise<R[]> {
  const results: R[] = [];
  for (const some of slices(items, BATCH_SIZE))
    results.push(...(await Promise.all(some.map(work))));
  return results;
}
