/**
 * Decides whether this node may vote. Code that doubts the data folder keeps the gate closed until
 * the doubt is resolved. Meanwhile the node promises, accepts and dumps nothing, but still sends
 * requests to the other voters as usual.
 */
import type { Clock } from "../../domain/index.ts";

/**
 * Shorter than the time that a voter has for its response, so that a gate that opens soon costs no
 * round.
 */
const MAX_WAIT_MS = 1_000;

export class VoteGate {
  readonly #clock: Clock;
  readonly #closures = new Set<symbol>();
  #waiting: (() => void)[] = [];

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Closes the gate. Call this before the cluster starts, or the node may already have voted.
   * @returns a function that withdraws this closure; it may be called several times
   */
  close(): () => void {
    const held = Symbol();
    this.#closures.add(held);
    return () => {
      this.#closures.delete(held);
      if (this.isOpen) for (const go of this.#waiting.splice(0)) go();
    };
  }

  get isOpen(): boolean {
    return this.#closures.size === 0;
  }

  /** Resolves when the gate is open, or after the time that a requesting node waits. */
  async pass(): Promise<void> {
    if (this.isOpen) return;
    await new Promise<void>((resolve) => {
      const timer = this.#clock.after(MAX_WAIT_MS, resolve);
      this.#waiting.push(() => {
        timer.cancel();
        resolve();
      });
    });
  }
}
