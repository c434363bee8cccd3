/**
 * Knows which states the conversions on this node are going to save, so that others wait for them.
 *
 * A conversion first gathers states, and then reads its remaining layers without waiting again.
 * Others wait for one that reads, and for one that gathers only if its artifact id is lower. So no
 * conversions wait for each other in a circle, on any number of nodes.
 */
import type { Clock } from "../../../../domain/index.ts";

/** Others stop waiting for a conversion whose source has stalled: theirs may work. */
const STALLED_MS = 60_000;

export interface RunningConversion {
  readonly artifactId: string;
  readonly keys: readonly string[];
  /** Number of the lowest layers whose states it is not going to save any more. */
  done: number;
  isReading: boolean;
  /** The lower artifact ids of the conversions that have asked for one of its layers. */
  readonly askedBy: Set<string>;
  readonly noteProgress: () => void;
  end(): void;
}

export class RunningConversions {
  readonly #clock: Pick<Clock, "monotonic">;
  /** With the time of their last progress. */
  readonly #running = new Map<RunningConversion, number>();

  constructor(clock: Pick<Clock, "monotonic">) {
    this.#clock = clock;
  }

  begin(artifactId: string, keys: readonly string[]): RunningConversion {
    const conversion: RunningConversion = {
      artifactId,
      keys,
      done: 0,
      isReading: false,
      askedBy: new Set(),
      noteProgress: () => {
        if (this.#running.has(conversion)) this.#running.set(conversion, this.#clock.monotonic());
      },
      end: () => void this.#running.delete(conversion),
    };
    this.#running.set(conversion, this.#clock.monotonic());
    return conversion;
  }

  /** Tells the gathering conversions that a conversion for which they must wait has begun. */
  noteQuestion(key: string, artifactId: string): void {
    for (const other of this.#running.keys()) {
      if (!other.isReading && artifactId < other.artifactId && other.keys.includes(key, other.done))
        other.askedBy.add(artifactId);
    }
  }

  /** Reports whether the conversion of that artifact should wait for the state with this key. */
  isComing(key: string, artifactId: string): boolean {
    const now = this.#clock.monotonic();
    return [...this.#running].some(
      ([other, progressAt]) =>
        (other.isReading || other.artifactId < artifactId) &&
        now - progressAt < STALLED_MS &&
        other.keys.includes(key, other.done),
    );
  }
}
