/**
 * Measures for how long no client has used a sandbox. The time is kept only in memory, because a
 * request must not cost a write. It restarts with the daemon, without which nobody could use the
 * sandbox.
 */
import type { Clock } from "../../../../domain/index.ts";

export class IdleTimer {
  readonly #clock: Clock;
  #openUses = 0;
  /** Monotonic time. */
  #since: number;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#since = clock.monotonic();
  }

  get idleMs(): number {
    return this.#openUses > 0 ? 0 : this.#clock.monotonic() - this.#since;
  }

  restart(): void {
    this.#since = this.#clock.monotonic();
  }

  /** Notes a use that has ended that long ago. */
  noteEarlierUse(agoMs: number): void {
    this.#since = Math.max(this.#since, this.#clock.monotonic() - agoMs);
  }

  /** @returns the function that ends the use; it may be called twice */
  beginUse(): () => void {
    let isOpen = true;
    this.#openUses++;
    return () => {
      if (!isOpen) return;
      isOpen = false;
      this.#openUses--;
      this.restart();
    };
  }
}
