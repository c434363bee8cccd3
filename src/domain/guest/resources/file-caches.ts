/**
 * Decides when a guest's cached files return to the host. Linux keeps a page that was used once on
 * its inactive list, and reclaims the oldest pages of that list first. So the list's least size
 * during a period is the amount that has stayed unused for that period.
 */

const MIB = 1_048_576;
/** Smaller amounts are not worth waking a guest. */
export const MIN_RECLAIM_BYTES = 8 * MIB;
const MIN_TRANSFER_BYTES = 24 * MIB;
/** With ample memory, a page that was used once stays this long. */
const INACTIVE_MS = 25_000;
/** A guest that does nothing for this long loses its repeatedly used pages too. */
const IDLE_MS = { most: 600_000, least: 10_000 };
const PERIOD_MS = { most: 5_000, least: 250 };
const MAX_DELAY_FACTOR = 16;

/** The part of a runtime driver whose guests can return memory. */
export interface DriverCaches {
  /**
   * Says how full the host is. At 0 it has ample memory. Guests return their cache ever sooner
   * towards 1, where they keep only mapped files.
   */
  setPressure(pressure: number): void;
  /**
   * Makes a running guest write its changed files, and free all cache that no program maps. The
   * host gets that memory from two seconds later.
   * @returns the bytes freed in the guest; 0 if it does not respond, or cannot return memory
   */
  drop(sandboxId: string): Promise<number>;
}

/** A guest's cache, less the pages that are mapped or not yet on the disk. */
export interface CacheReading {
  readonly inactiveBytes: number;
  readonly totalBytes: number;
  /** Counts the reclaimed pages that the guest has had to read again. */
  readonly refaultBytes: number;
}

const shorten = (ms: number, pressure: number): number => ms * (1 - pressure) ** 2;

/** Time between two examinations of the guests. */
export const cachePeriodMs = (pressure: number): number =>
  Math.max(PERIOD_MS.least, shorten(PERIOD_MS.most, pressure));

/** All times are monotonic milliseconds. An instance serves one process of a guest. */
export class CacheHistory {
  /** The least size of the inactive list since each of these times, the oldest first. */
  #minimums: { readonly since: number; bytes: number }[] = [];
  #last: CacheReading = { inactiveBytes: 0, totalBytes: 0, refaultBytes: 0 };
  #transferredBytes = 0;
  #refaultBytesAtReclaim: number | undefined;
  #delayFactor = 1;

  /**
   * Whether the cache may have grown since the last reading.
   * @param transferredBytes what the guest has read and written since its restore
   */
  mayHaveGrown(transferredBytes: number): boolean {
    const newBytes = transferredBytes - this.#transferredBytes;
    return transferredBytes >= MIN_TRANSFER_BYTES && newBytes >= MIN_RECLAIM_BYTES;
  }

  noteReading(now: number, reading: CacheReading, transferredBytes: number): void {
    for (const minimum of this.#minimums)
      minimum.bytes = Math.min(minimum.bytes, reading.inactiveBytes);
    // A reclaim also moves active pages to the inactive list. Counting these would wake an idle
    // guest again and again.
    if (this.mayHaveGrown(transferredBytes)) {
      this.#transferredBytes = transferredBytes;
      this.#minimums.push({ since: now, bytes: reading.inactiveBytes });
    }
    const oldest = this.#findOlder(now - INACTIVE_MS * MAX_DELAY_FACTOR);
    this.#minimums = this.#minimums.slice(Math.max(0, oldest));
    this.#last = reading;
    if (reading.refaultBytes - (this.#refaultBytesAtReclaim ?? Infinity) < MIN_RECLAIM_BYTES)
      return;
    // The guest's work repeats more slowly than its pages were reclaimed.
    this.#delayFactor = Math.min(MAX_DELAY_FACTOR, this.#delayFactor * 4);
    this.#refaultBytesAtReclaim = undefined;
  }

  /** Call this for each attempt, so that a guest that frees nothing is not asked for ever. */
  noteReclaim(bytes: number): void {
    const less = (from: number) => Math.max(0, from - bytes);
    const { inactiveBytes, totalBytes, refaultBytes } = this.#last;
    for (const minimum of this.#minimums) minimum.bytes = less(minimum.bytes);
    this.#last = { inactiveBytes: less(inactiveBytes), totalBytes: less(totalBytes), refaultBytes };
    if (this.#refaultBytesAtReclaim !== undefined)
      this.#delayFactor = Math.max(1, this.#delayFactor / 2);
    this.#refaultBytesAtReclaim = refaultBytes;
  }

  /** Returns the bytes of the inactive list that are due, or 0. */
  findColdBytes(now: number, pressure: number): number {
    const cold = this.#findOlder(now - shorten(INACTIVE_MS * this.#delayFactor, pressure));
    return this.#ifWorthwhile(this.#minimums[cold]?.bytes);
  }

  /** @param runsOn the guest continues at once, so it keeps the pages that it tends to read again */
  findBytesBeforeSave(now: number, runsOn: boolean): number {
    if (runsOn && this.#delayFactor > 1) return this.findColdBytes(now, 0);
    return this.#ifWorthwhile(this.#minimums.at(-1)?.bytes);
  }

  /** Whether the repeatedly used pages are due as well. */
  isAllDue(idleMs: number, pressure: number): boolean {
    const isDue =
      pressure >= 1 || idleMs >= Math.max(IDLE_MS.least, shorten(IDLE_MS.most, pressure));
    return isDue && this.#ifWorthwhile(this.#last.totalBytes) > 0;
  }

  #findOlder = (time: number): number => this.#minimums.findLastIndex(({ since }) => since <= time);

  /**
   * The cache with which the guest was restored is shared, and costs nothing. Being the oldest, it
   * is reclaimed first, which pays only if the guest has added at least as much.
   */
  #ifWorthwhile(bytes = 0): number {
    return bytes >= MIN_RECLAIM_BYTES && this.#transferredBytes >= bytes / 2 ? bytes : 0;
  }
}
