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
  readonly #closures = new Set<{ readonly reason: string }>();
  readonly #untilCompared: (() => void)[] = [];
  #waiting: (() => void)[] = [];

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Closes the gate. Call this before the cluster starts, or the node may already have voted.
   * @param reason reason why this node does not vote, for operators
   * @returns a function that withdraws this reason; it may be called several times
   */
  close(reason: string): () => void {
    const held = { reason };
    this.#closures.add(held);
    return () => {
      this.#closures.delete(held);
      if (this.isOpen) for (const go of this.#waiting.splice(0)) go();
    };
  }

  /**
   * Closes the gate until another voter has reported what it remembers about this node, however
   * long that takes (see comparing.ts). The only voter of a cluster needs nobody.
   */
  closeUntilCompared(reason: string): void {
    this.#untilCompared.push(this.close(reason));
  }

  /** Call this when another voter's memory was compared with this node's disk. */
  compared(): void {
    for (const letGo of this.#untilCompared.splice(0)) letGo();
  }

  get isOpen(): boolean {
    return this.#closures.size === 0;
  }

  /** Reasons why the gate is closed; empty if it is open. */
  reasons(): readonly string[] {
    return [...this.#closures].map(({ reason }) => reason);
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
