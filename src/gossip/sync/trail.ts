/**
 * Remembers the recent states of this catalog. A peer's reported state is a moment old. While
 * changes are being made, it rarely equals this catalog's present state, but one that this catalog
 * just had or will soon have. Only a state that it never reaches shows that something was missed.
 */
import type { Catalog, Clock } from "../../domain/index.ts";

/** A node that gets a change within this time is not behind. */
const LATELY_MS = 1_500;

export class Trail {
  readonly #catalog: Pick<Catalog, "stateHash">;
  readonly #clock: Pick<Clock, "monotonic">;
  /** Earlier states with the time when each ended, oldest first. */
  readonly #previous = new Map<string, number>();
  #current: string;

  constructor(catalog: Pick<Catalog, "stateHash">, clock: Pick<Clock, "monotonic">) {
    this.#catalog = catalog;
    this.#clock = clock;
    this.#current = catalog.stateHash();
  }

  /** Call this when the catalog may have changed. */
  note(): void {
    const hash = this.#catalog.stateHash();
    if (hash === this.#current) return;
    const nowMs = this.#clock.monotonic();
    this.#previous.delete(this.#current);
    this.#previous.set(this.#current, nowMs);
    this.#current = hash;
    for (const [previous, endedMs] of this.#previous) {
      if (endedMs >= nowMs - LATELY_MS) break;
      this.#previous.delete(previous);
    }
  }

  /** Reports whether this is the present state, or one that ended after `sinceMs` (monotonic). */
  had(hash: string, sinceMs = this.#clock.monotonic() - LATELY_MS): boolean {
    if (hash === this.#catalog.stateHash()) return true;
    return (this.#previous.get(hash) ?? -Infinity) >= sinceMs;
  }
}
