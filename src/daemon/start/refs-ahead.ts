/**
 * Reads a large table of runtime refs on a second core while the catalog loads. Without a result
 * the main thread reads the table, and quarantines damaged rows.
 */
import { Worker } from "node:worker_threads";
import { errorText, type Log } from "../../domain/index.ts";
import type { ReadAhead } from "../../storage/index.ts";
import type { ReadRefs } from "../control/refs/runtime-refs.ts";

/** About 30,000 refs. Fewer are read in the time that a thread needs to start. */
const MIN_BYTES = 1024 * 1024;

export interface RefsAhead extends ReadAhead {
  /** Returns the result once: it is outdated with the first write. */
  readonly take: () => ReadRefs | undefined;
}

export function readRefsAhead(
  log: Log,
  entry = new URL("./refs-thread.js", import.meta.url),
): RefsAhead {
  const results: ReadRefs[] = [];
  return {
    table: "runtime-ref",
    async read(table) {
      results.length = 0;
      if (table.bytes < MIN_BYTES) return;
      const giveUp = (error: unknown) =>
        log.info("runtime refs are read without a thread", { reason: errorText(error) });
      await new Promise((resolve) => {
        new Worker(entry, { workerData: table, resourceLimits: { maxYoungGenerationSizeMb: 12 } })
          .once("message", (refs: ReadRefs) => results.push(refs))
          .once("error", giveUp)
          .once("exit", resolve);
      }).catch(giveUp);
    },
    take: () => results.pop(),
  };
}
