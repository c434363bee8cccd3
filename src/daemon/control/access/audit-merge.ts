/** Merges the rows of several nodes' audit trails in the order of their times. */
import type { AuditEntry } from "../../../domain/index.ts";

export interface NodeSlice {
  readonly nodeId: string;
  /** In the order of the search. */
  readonly rows: readonly AuditEntry[];
  /** Sequence and time of the last row that was scanned. */
  readonly reached: number;
  readonly reached_at: string;
  /** There may be more matching rows beyond that row. */
  readonly more: boolean;
}

export interface MergedSlices {
  readonly items: AuditEntry[];
  /** By node, the row beyond which the next search begins; 0 before the first one. */
  readonly positions: ReadonlyMap<string, number>;
}

/**
 * Returns the first `limit` rows. Rows beyond the time at which some node stopped early are left
 * for the next search, because that node may have more rows before them.
 * @param isForward oldest first, otherwise newest first
 */
export function mergeSlices(
  slices: readonly NodeSlice[],
  limit: number,
  isForward: boolean,
): MergedSlices {
  const isBefore = (a: string, b: string): boolean => (isForward ? a < b : a > b);
  const all = slices.flatMap(({ nodeId, rows }) => {
    let time = rows[0]?.at ?? "";
    return rows.map((row) => {
      // Rows of a node keep their order, even if its clock was set meanwhile.
      if (isBefore(time, row.at)) time = row.at;
      return { row, nodeId, time };
    });
  });
  let horizon: string | undefined;
  for (const { more, reached_at: at } of slices) {
    if (more && (horizon === undefined || isBefore(at, horizon))) horizon = at;
  }
  const taken = all
    .filter(({ time }) => horizon === undefined || !isBefore(horizon, time))
    .sort((a, b) => (a.time === b.time ? 0 : isBefore(a.time, b.time) ? -1 : 1))
    .slice(0, limit);
  const items = taken.map(({ row }) => row);
  const isTaken = new Set(items);
  const positions = new Map<string, number>();
  for (const { nodeId, rows, reached, more } of slices) {
    const left = rows.find((row) => !isTaken.has(row));
    const end = more || isForward ? reached : 0;
    positions.set(nodeId, left === undefined ? end : left.sequence + (isForward ? -1 : 1));
  }
  return { items, positions };
}
