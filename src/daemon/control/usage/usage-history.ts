/** Reads the usage of all members hour by hour, for a backup. */
import { HOUR_MS, errorText, hourStart, isAppError } from "../../../domain/index.ts";
import { newestRows, type HourRow } from "./ledger.ts";

/** The end of the times that a report accepts. */
const END_MS = Date.UTC(9999, 0);

export interface HistorySource {
  readonly nodeIds: readonly string[];
  /**
   * Returns the rows of all ledgers that the node has.
   * @throws AppError invalid_request if the time has too many rows for one response
   */
  readonly readHours: (nodeId: string, since: string, until: string) => Promise<HourRow[]>;
}

/**
 * Yields each row once, oldest hours first. Never throws for a node, because the rest of a backup
 * is still useful.
 * @param warnings gets a line for each node or hour whose usage may be missing
 */
export async function* readHistory(
  { nodeIds, readHours }: HistorySource,
  warnings: string[],
): AsyncGenerator<HourRow[]> {
  const responding = new Set(nodeIds);

  /** Returns undefined if the time has too many rows. */
  const readNode = (nodeId: string, since: string, until: string) =>
    readHours(nodeId, since, until).catch((error: unknown) => {
      if (isAppError(error, "invalid_request")) return undefined;
      responding.delete(nodeId);
      const reason = errorText(error);
      warnings.push(`the usage of ${nodeId} is missing, or only known from a copy: ${reason}`);
      return [];
    });

  async function* readSpan(fromMs: number, toMs: number): AsyncGenerator<HourRow[]> {
    const [since, until] = [hourStart(fromMs), hourStart(toMs)];
    const found = await Promise.all([...responding].map((id) => readNode(id, since, until)));
    if (found.includes(undefined)) {
      const middleMs = fromMs + Math.floor((toMs - fromMs) / HOUR_MS / 2) * HOUR_MS;
      if (middleMs > fromMs) {
        // The halves read these rows again.
        found.length = 0;
        yield* readSpan(fromMs, middleMs);
        yield* readSpan(middleMs, toMs);
        return;
      }
      warnings.push(`usage may be missing: the hour from ${since} has too many rows`);
    }
    const rows = newestRows(found.flatMap((some) => some ?? []));
    if (rows.length > 0) yield rows;
  }

  yield* readSpan(0, END_MS);
}
