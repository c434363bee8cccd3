/**
 * Decides how long a guest's channel stays unread during a bulk transfer. Each read wakes the
 * daemon, which costs far more than the bytes do, so it waits until the socket is nearly full.
 */

/** The pause grows until reads have this size. A socket holds about 208 KiB. */
const LARGE_READ_BYTES = 180_000;
/** The most by which a transfer delays the guest's other streams. */
const MAX_PAUSE_MS = 8;
/** A guest that fills the socket this often in a row within the shortest pause is held up by it. */
const FAST_READS = 32;
/** Such a guest then gets this many reads without a pause. */
const UNPACED_READS = 512;

export class ReadPacer {
  #pauseMs = 1;
  #fastReads = 0;
  #unpacedReads = 0;

  /** Returns the pause after a read of this size; 0 for none. */
  pauseAfter(bytes: number): number {
    if (this.#unpacedReads > 0) return --this.#unpacedReads > 0 ? 0 : this.#pauseMs;
    const isLarge = bytes >= LARGE_READ_BYTES;
    this.#fastReads = isLarge && this.#pauseMs === 1 ? this.#fastReads + 1 : 0;
    if (this.#fastReads >= FAST_READS) this.#unpacedReads = UNPACED_READS;
    // The pause shrinks slowly, because guests send in bursts.
    this.#pauseMs = Math.max(1, Math.min(MAX_PAUSE_MS, this.#pauseMs + (isLarge ? -0.25 : 1)));
    return Math.floor(this.#pauseMs);
  }
}
