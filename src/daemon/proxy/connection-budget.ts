/** Counts the connections of all of the proxy's threads, in memory that they share. */

/** A guest with fewer connections than this may use the reserve. */
const RESERVED_PER_GUEST = 16;
/** The reserve also covers this many guests that have yet to start. */
const FUTURE_GUESTS = 64;
/** The first counter is for the guests. Each thread has one of the others. */
const GUESTS = 0;

/** What another thread needs for the same budget. */
export interface SharedBudget {
  readonly maxConnections: number;
  readonly counters: Int32Array;
}

export const createBudget = (maxConnections: number, threads: number): SharedBudget => ({
  maxConnections,
  counters: new Int32Array(new SharedArrayBuffer((1 + threads) * Int32Array.BYTES_PER_ELEMENT)),
});

export function setGuestCount({ counters }: SharedBudget, count: number): void {
  Atomics.store(counters, GUESTS, count);
}

/** One thread's part in the budget. */
export class ConnectionBudget {
  readonly #shared: SharedBudget;
  readonly #own: number;

  constructor(shared: SharedBudget, thread: number) {
    this.#shared = shared;
    this.#own = 1 + thread;
  }

  /** @returns the function that releases the connection; undefined if the budget is used up */
  take(): (() => void) | undefined {
    const { counters, maxConnections } = this.#shared;
    if (this.#countOpen() >= maxConnections) return undefined;
    Atomics.add(counters, this.#own, 1);
    return () => void Atomics.sub(counters, this.#own, 1);
  }

  /** Whether a guest with that many other connections may keep the one that was taken for it. */
  allows(others: number): boolean {
    const { counters, maxConnections } = this.#shared;
    const needed = (Atomics.load(counters, GUESTS) + FUTURE_GUESTS) * RESERVED_PER_GUEST;
    const reserve = Math.min(maxConnections / 2, needed);
    return others < RESERVED_PER_GUEST || this.#countOpen() <= maxConnections - reserve;
  }

  /** Call this when the thread has ended. */
  clear(): void {
    Atomics.store(this.#shared.counters, this.#own, 0);
  }

  #countOpen(): number {
    const { counters } = this.#shared;
    let open = 0;
    for (let at = GUESTS + 1; at < counters.length; at++) open += Atomics.load(counters, at);
    return open;
  }
}
