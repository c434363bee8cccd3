/**
 * Appends rows to the audit trail. Rejections that repeat within a minute share a row, so that
 * nobody can fill the disk.
 */
import { errorText, type Clock, type Log } from "../../../domain/index.ts";
import type { AuditPort, AuditRow } from "../kit/ports.ts";

const REPEATS_MS = 60_000;
/** Kinds of rejections that have a row of their own each minute. All others share one. */
const COMPARED = 1_000;

/** Never rejects. */
export type WriteAudit = (row: AuditRow, isRefused: boolean) => Promise<void>;

export function createAuditWriter(port: AuditPort, log: Log, clock: Clock): WriteAudit {
  const write = async (row: AuditRow): Promise<void> => {
    try {
      await port.append(row);
    } catch (error) {
      // The change has been made. An error response would be worse than a missing row.
      log.error("an audit row could not be written", { ...row, error: errorText(error) });
    }
  };
  /** Rejections of the last minute, with the number of their repetitions. */
  const refused = new Map<string, number>();
  const isRepeated = (row: AuditRow): boolean => {
    const kind = JSON.stringify([row.actor, row.action, row.result, row.details.from]);
    const key = refused.size < COMPARED || refused.has(kind) ? kind : "";
    const times = refused.get(key);
    if (times !== undefined) {
      refused.set(key, times + 1);
      return true;
    }
    refused.set(key, 0);
    clock.after(REPEATS_MS, () => {
      const repeated = refused.get(key) ?? 0;
      refused.delete(key);
      if (repeated > 0) void write({ ...row, details: { ...row.details, repeated } });
    });
    return false;
  };
  return async (row, isRefused) => {
    if (!isRefused || !isRepeated(row)) await write(row);
  };
}
