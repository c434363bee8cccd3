/**
 * Limits the guests that start at once on this node. Each keeps a processor busy, and beside dozens
 * of them the daemon would respond so late that its peers take it for dead.
 */
import { FairSlots, type Clock } from "../../../../domain/index.ts";

/**
 * A slot is freed after this time. Such a slow start waits for something other than a processor,
 * such as chunks of its image.
 */
const MAX_HELD_MS = 15_000;

export class StartSlots {
  readonly #slots: FairSlots;
  readonly #clock: Pick<Clock, "after">;

  constructor(clock: Pick<Clock, "after">, concurrency: number) {
    this.#clock = clock;
    this.#slots = new FairSlots(concurrency);
  }

  /**
   * @returns the function that frees the slot, which may be called repeatedly
   * @throws the reason of a signal that aborts before the project's turn
   */
  async take(project: string | undefined, signal: AbortSignal): Promise<() => void> {
    const release = await new Promise<() => void>((resolve, reject) => {
      this.#slots.run(project, () => new Promise<void>(resolve), signal).catch(reject);
    });
    const timer = this.#clock.after(MAX_HELD_MS, release);
    return () => {
      timer.cancel();
      release();
    };
  }
}
