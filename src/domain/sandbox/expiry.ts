/** Tells other members when a sandbox's node would delete the sandbox, in case that node is down. */
import { z } from "zod";
import { CLIENT_GONE_MS } from "../guest/commands/attachment-limits.ts";
import { needsClient } from "./main-state.ts";
import type { Quota } from "../access/quota.ts";
import { withoutUndefined } from "../base/fields.ts";
import { findDeadline, findDeletionAt } from "./lifetime.ts";
import type { SandboxInfo } from "./sandbox.ts";

/** The earliest of these times counts. None of them is before the real deletion. */
export const expirySchema = z.object({
  /** Milliseconds since the epoch. */
  at: z.number().optional(),
  /** Replaces `at` while a client renews the timeout: seconds from the node's failure. */
  renewed_s: z.number().optional(),
  /** Seconds from the node's failure, after which nobody can have used the sandbox. */
  unused_s: z.number().optional(),
  /** Its anonymous volumes are deleted with the sandbox. */
  with_volumes: z.boolean().optional(),
});
export type Expiry = Readonly<z.infer<typeof expirySchema>>;

/** `renewed_s` stays until it exceeds the time that is left by this much. */
const MAX_EXCESS_S = 300;
/** An idle timeout begins anew with the daemon, so a restart or a reboot must not look like an end. */
const MIN_UNUSED_S = { restart: 60, reboot: 600 };

const toMs = (at: string | undefined): number => (at === undefined ? Infinity : Date.parse(at));
const ifFinite = (value: number) => (Number.isFinite(value) ? value : undefined);

/** A time that never comes is infinite. */
function findDeletion(info: SandboxInfo, limits: Quota): { atMs: number; unusedS: number } {
  const { status, shutdown_pause, idle_timeout_s = Infinity, delete_after_s = Infinity } = info;
  const pauses = info.on_timeout === "pause";
  if (status === "STOPPED") {
    const atMs = toMs(pauses ? findDeletionAt(info) : findDeadline(info));
    const isDue = info.delete_when !== undefined && info.stop_keeps !== true;
    return { atMs, unusedS: isDue ? 0 : Infinity };
  }
  if (status === "PAUSED" && shutdown_pause === undefined)
    return { atMs: toMs(findDeadline(info)), unusedS: Infinity };
  const pausedS = pauses ? Math.min(delete_after_s, limits.max_paused_s ?? Infinity) : 0;
  // The timeout of a starting sandbox has not begun.
  if (status === "STARTING") {
    const timeoutS = Math.min(idle_timeout_s, info.timeout_s ?? Infinity);
    return { atMs: Infinity, unusedS: timeoutS + pausedS };
  }
  const endMs = toMs(info.end_at ?? shutdown_pause?.end_at) + pausedS * 1_000;
  return { atMs: Math.min(endMs, toMs(info.paused_until)), unusedS: idle_timeout_s + pausedS };
}

/** Renewals by the same length give the same result, and so cause no gossip. */
function describeDeadline(atMs: number, nowMs: number, { at, renewed_s }: Expiry = {}): Expiry {
  if (!Number.isFinite(atMs)) return {};
  const leftS = Math.ceil((atMs - nowMs) / 1_000);
  const isExtended = atMs > (at ?? Infinity) || leftS > (renewed_s ?? Infinity);
  if (isExtended) return { renewed_s: leftS };
  return (renewed_s ?? Infinity) - leftS <= MAX_EXCESS_S ? { renewed_s } : { at: atMs };
}

/**
 * Returns undefined if only a request would delete the sandbox.
 * @param published the previous result for this sandbox
 */
export function describeExpiry(
  info: SandboxInfo,
  limits: Quota,
  nowMs: number,
  published?: Expiry,
): Expiry | undefined {
  const deletion = findDeletion(info, limits);
  const unusedS = Math.min(deletion.unusedS, needsClient(info) ? CLIENT_GONE_MS / 1_000 : Infinity);
  if (deletion.atMs === Infinity && unusedS === Infinity) return undefined;
  const minS = info.shutdown_pause === undefined ? MIN_UNUSED_S.restart : MIN_UNUSED_S.reboot;
  const { at, renewed_s } = describeDeadline(deletion.atMs, nowMs, published);
  return withoutUndefined({
    at,
    renewed_s,
    unused_s: ifFinite(Math.max(minS, unusedS)),
    with_volumes: info.delete_when === undefined ? undefined : true,
  });
}

/**
 * Returns the time until a node that is down would have deleted its sandbox.
 * @param nowMs undefined if the time of day cannot be trusted
 */
export function timeToExpiryMs(
  { at = Infinity, renewed_s = Infinity, unused_s = Infinity }: Expiry,
  downMs: number,
  nowMs: number | undefined,
): number {
  const relativeMs = Math.min(renewed_s, unused_s) * 1_000 - downMs;
  return nowMs === undefined ? relativeMs : Math.min(relativeMs, at - nowMs);
}
