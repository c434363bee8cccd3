/**
 * Limits the guests that start at once on this node. Each keeps a processor busy, and beside dozens
 * of them the daemon would respond so late that its peers take it for dead.
 */
import { FairSlots, type Clock } from "../../../domain/index.ts";

/** A slower start waits for something else, such as a probe or an image, and must not block. */
const MAX_HELD_MS = 5_000;

export class StartSlots {
  readonly #slots: FairSlots;
  readonly #clock: Pick<Clock, "after">;

  constructor(clock: Pick<Clock, "after">, concurrency = Infinity) {
    this.#clock = clock;
    this.#slots = new FairSlots(concurrency);
  }

  /** @throws the start's error, or the reason of a signal that aborts before the start's turn */
  async run<T>(
    project: string | undefined,
    signal: AbortSignal,
    start: () => Promise<T>,
  ): Promise<T> {
    const release = await new Promise<() => void>((resolve, reject) => {
      this.#slots.run(project, () => new Promise<void>(resolve), signal).catch(reject);
    });
    const timer = this.#clock.after(MAX_HELD_MS, release);
    try {
      return await start();
    } finally {
      timer.cancel();
      release();
    }
  }
}
