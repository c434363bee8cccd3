/**
 * Rules for when a session is valid and when another node may end it. Each node only uses its own
 * monotonic clock; offsets of wall clocks don't matter.
 *
 * The node trusts its session until it *sent* the last successful renewal + (1 − MARGIN) × term.
 * A challenger ends the session after seeing the same beat for a whole term. It cannot have seen a
 * beat before it was sent. With T for the term, and clocks that run at most 10 % too fast or too
 * slow:   the node's trust ends at most   0.8 T / 0.9 = 0.889 T   of true time after the sending,
 * the challenger's watch ends at least   T / 1.1 = 0.909 T   after it.
 */
import type { LeaderRecord, SessionRecord } from "./cluster.ts";

/**
 * Share of the term that a node gives up. At least 1 − 0.9 / 1.1 = 0.182 is needed for safety.
 */
export const SESSION_MARGIN = 0.2;

/** How long a node may trust its session after sending a renewal. */
export const sessionValidityMs = (termMs: number): number => termMs * (1 - SESSION_MARGIN);

/** Time between renewals of a session in use. */
export const renewalIntervalMs = (termMs: number): number => termMs / 4;

/** A session as observed by another node. */
export interface WatchedSession {
  readonly incarnation: number;
  readonly beat: number;
  /** When this node first saw that beat, in milliseconds of its monotonic clock. */
  readonly sinceMs: number;
}

/** Updates the observation with a new record. It restarts when the beat has moved. */
export function watchSession(
  watched: WatchedSession | undefined,
  session: SessionRecord,
  nowMs: number,
): WatchedSession {
  const { incarnation, beat } = session;
  return watched?.incarnation === incarnation && watched.beat === beat
    ? watched
    : { incarnation, beat, sinceMs: nowMs };
}

/** Milliseconds until a challenger may end the session; 0 or less when it may do so now. */
export const watchLeftMs = (watched: WatchedSession, termMs: number, nowMs: number): number =>
  watched.sinceMs + termMs - nowMs;

/** Gives the record that ends an observed session; undefined when the session has moved on. */
export const endWatched = (
  current: SessionRecord | undefined,
  watched: WatchedSession,
): SessionRecord | undefined =>
  current !== undefined &&
  !current.ended &&
  current.incarnation === watched.incarnation &&
  current.beat === watched.beat
    ? { ...current, incarnation: current.incarnation + 1, ended: true }
    : undefined;

/** True when the session under which a leadership was claimed has certainly ended. */
export const isOver = (leader: LeaderRecord, session: SessionRecord | undefined): boolean =>
  session !== undefined &&
  (session.incarnation > leader.incarnation ||
    (session.incarnation === leader.incarnation && session.ended));
