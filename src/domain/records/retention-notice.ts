/**
 * The notice that a template gets before retention deletes it. The notice is part of the template's
 * record, because a grace period can be longer than a daemon runs. It stores how much of the period
 * has been counted: only time during which a node saw that the template was due, by its monotonic
 * clock. Pure.
 */
import { z } from "zod";
import { LIMITS } from "../base/limits.ts";

const rfc3339 = z.string().max(64);
const milliseconds = z.number().nonnegative();

export const retentionNoticeSchema = z.looseObject({
  /** The rule and the last use that made it due. When either changes, the grace period restarts. */
  basis: z.string().max(256),
  reason: z.string().max(64),
  announced_at: rfc3339,
  grace_ms: milliseconds,
  /** Part of the grace period that had passed at `counted_at`. */
  counted_ms: milliseconds,
  counted_at: rfc3339,
});
export type RetentionNotice = z.infer<typeof retentionNoticeSchema>;

/** How often the counted time is stored: a restart loses no more than this. */
const STORED_EVERY_MS = 60 * 60_000;
const STORED_PARTS = 24;
/** After a longer gap in the counting, nobody knows what happened to the template meanwhile. */
const FORGOTTEN_AFTER_MS = 24 * 60 * 60_000;

/** The largest time that a Date can represent. */
const LATEST_MS = 8.64e15;

/** Age of a timestamp; undefined when it lies so far in the future that a clock must be wrong. */
function ageMs(at: string, now: number): number | undefined {
  const age = now - Date.parse(at);
  return age >= -LIMITS.clockSkewMs ? age : undefined;
}

/** Reports whether the counted time is still valid. */
export function isStanding(
  notice: RetentionNotice | undefined,
  basis: string,
  now: number,
): notice is RetentionNotice {
  if (notice?.basis !== basis) return false;
  const age = ageMs(notice.counted_at, now);
  return age !== undefined && age <= FORGOTTEN_AFTER_MS;
}

/** Reports whether enough time was counted since the last write to store it. */
export const isWorthStoring = (notice: RetentionNotice, countedMs: number): boolean =>
  countedMs - notice.counted_ms >= Math.min(STORED_EVERY_MS, notice.grace_ms / STORED_PARTS);

/** Earliest deletion of the template if it stays due. */
export const goesAt = ({ counted_at, counted_ms, grace_ms }: RetentionNotice): string => {
  const at = Date.parse(counted_at) + Math.max(0, grace_ms - counted_ms);
  return Math.abs(at) <= LATEST_MS ? new Date(at).toISOString() : "";
};

/** The notice as the API shows it. */
export const noticeView = (notice: RetentionNotice | undefined) =>
  notice === undefined
    ? {}
    : {
        retention: {
          reason: notice.reason,
          announced_at: notice.announced_at,
          due_at: goesAt(notice),
        },
      };
