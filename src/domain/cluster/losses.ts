/** Keeps the reports of what was lost with members within bounds. */
import type { LossReport } from "./cluster.ts";

/** A report that nobody has acknowledged ends after this time. */
const LOSS_KEPT_MS = 7 * 24 * 3_600_000;
const MAX_REPORTS = 50;
/** In all reports together, because they are part of the cluster's configuration. */
const MAX_ITEMS = 500;

/** Reports whether `accept_sandbox_loss` has allowed the loss. */
export const isAcceptedLoss = ({ cause }: LossReport): boolean => cause === "absent";

/**
 * Adds a report. The oldest reports lose their names first, and keep their counts. Accepted losses
 * are frequent, so they go before all others.
 */
export function addLoss(reports: readonly LossReport[], report: LossReport): LossReport[] {
  let left = MAX_ITEMS;
  const all = [...reports, report];
  const ranked = all
    .toReversed()
    .sort((a, b) => Number(isAcceptedLoss(a)) - Number(isAcceptedLoss(b)));
  const kept = new Map<LossReport, LossReport>();
  for (const report of ranked.slice(0, MAX_REPORTS)) {
    const items = report.items.slice(0, left);
    left -= items.length;
    kept.set(report, { ...report, items });
  }
  return all.flatMap((report) => kept.get(report) ?? []);
}

export const keptLosses = (reports: readonly LossReport[], nowMs: number): LossReport[] =>
  reports.filter(({ at }) => Date.parse(at) + LOSS_KEPT_MS > nowMs);
