/**
 * Measures how long changes take from their creation on a peer until they are applied here. A
 * change carries the peer's wall-clock time. The offset between that clock and this node's
 * monotonic clock is therefore tracked, because the clocks may differ by hours and may be set at
 * any time.
 */
import type { PeerId } from "../ports/ports.ts";

interface Offset {
  /** Peer's time minus local time, in the middle between request and response. */
  readonly ms: number;
  /** Time from request to response. The offset can be wrong by half of it. */
  readonly roundMs: number;
  readonly atMs: number;
}

const KEPT = 21;
/** Clocks drift by some ten milliseconds in this time. */
const FRESH_MS = 10 * 60_000;
/** A larger delay, or a negative one, means that the peer's clock was set. */
const PLAUSIBLE_MS = 1_000;

export class Lags {
  readonly #offsets = new Map<PeerId, Offset>();
  readonly #lags = new Map<PeerId, number[]>();

  /**
   * Notes that the peer's clock showed `there` at some time between the two given monotonic times.
   */
  responded(peer: PeerId, there: number, sentMs: number, heardMs: number): void {
    const known = this.#offsets.get(peer);
    const roundMs = heardMs - sentMs;
    const ms = there - (sentMs + heardMs) / 2;
    const shiftMs = Math.abs(ms - (known?.ms ?? ms));
    if (shiftMs > PLAUSIBLE_MS) this.#lags.delete(peer);
    const isFresh = known !== undefined && heardMs - known.atMs < FRESH_MS;
    // The quicker of two responses is more precise.
    if (isFresh && known.roundMs <= roundMs && shiftMs <= roundMs / 2) return;
    this.#offsets.set(peer, { ms, roundMs, atMs: heardMs });
  }

  /**
   * Returns false if the offset must be measured again, according to a message that was sent at
   * `there`.
   */
  fits(peer: PeerId, there: number, heardMs: number): boolean {
    const known = this.#offsets.get(peer);
    if (known === undefined || heardMs - known.atMs >= FRESH_MS) return false;
    return Math.abs(heardMs + known.ms - there) < PLAUSIBLE_MS;
  }

  /** Notes that a change that was made at `there` was applied at the monotonic time `nowMs`. */
  note(peer: PeerId, there: number, nowMs: number): void {
    const offset = this.#offsets.get(peer);
    if (offset === undefined) return;
    const lags = this.#lags.get(peer) ?? [];
    lags.push(Math.max(0, nowMs + offset.ms - there));
    this.#lags.set(peer, lags.slice(-KEPT));
  }

  /** Median of the latest changes, or undefined before the first one. */
  median(peer: PeerId | undefined): number | undefined {
    const sorted = [...(this.#lags.get(peer ?? "") ?? [])].sort((a, b) => a - b);
    return sorted[Math.floor(sorted.length / 2)];
  }
}
