/** Keeps the reports of what was lost with members within bounds. */
import type { LossReport } from "./cluster.ts";

/** A report that nobody has acknowledged ends after this time. */
const LOSS_KEPT_MS = 7 * 24 * 3_600_000;
const MAX_REPORTS = 50;
/** In all reports together, because they are part of the cluster's configuration. */
const MAX_ITEMS = 500;

/** Adds a report. The oldest reports lose their names first, and keep their counts. */
export function addLoss(reports: readonly LossReport[], report: LossReport): LossReport[] {
  let left = MAX_ITEMS;
  const newestFirst = [...reports, report].slice(-MAX_REPORTS).reverse();
  const shortened = newestFirst.map((one) => {
    const items = one.items.slice(0, left);
    left -= items.length;
    return { ...one, items };
  });
  return shortened.reverse();
}

export const keptLosses = (reports: readonly LossReport[], nowMs: number): LossReport[] =>
  reports.filter(({ at }) => Date.parse(at) + LOSS_KEPT_MS > nowMs);
