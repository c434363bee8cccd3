/**
 * Decides when an open page is rendered again. A change is shown at once, but changes that keep
 * coming share their updates, so that a page costs little however busy the cluster is.
 */
import type { ChangeEvent } from "../../domain/index.ts";

/** Measurements and deadlines change without an event. */
const MAX_PAUSE_MS = 10_000;
const MIN_PAUSE_MS = 500;
/** A pause lasts this many times as long as the rendering before it. */
const PAUSE_FACTOR = 20;
/** A kind of change gets an update in each such period, and may save up for a few in a row. */
const PERIOD_MS = 5_000;
const SAVED_UPDATES = 3;
/** People watch a job's progress, and jobs are few. */
const JOB_PERIOD_MS = 1_000;

type Kind = ChangeEvent["type"];

const periodOf = (kind: Kind): number => (kind.startsWith("job") ? JOB_PERIOD_MS : PERIOD_MS);

/** All times are monotonic. */
export class Pace {
  readonly #changed = new Set<Kind>();
  /** By kind: when its next update is free. */
  readonly #freeAt = new Map<Kind, number>();
  #earliest = -Infinity;
  #latest = -Infinity;

  /** @returns whether `dueAt` may have changed */
  noteChange(kind: Kind): boolean {
    return this.#changed.size < this.#changed.add(kind).size;
  }

  get dueAt(): number {
    const free = this.#changed.values().map((kind) => this.#freeAt.get(kind) ?? -Infinity);
    return Math.max(this.#earliest, Math.min(this.#latest, ...free));
  }

  /** Call this before the state is read, so that a change during the rendering gets its update. */
  begin(now: number): void {
    for (const kind of this.#changed) {
      const period = periodOf(kind);
      const saved = Math.max(this.#freeAt.get(kind) ?? -Infinity, now - SAVED_UPDATES * period);
      this.#freeAt.set(kind, Math.min(saved, now) + period);
    }
    this.#changed.clear();
  }

  end(began: number, now: number): void {
    const pause = Math.max(MIN_PAUSE_MS, PAUSE_FACTOR * (now - began));
    this.#latest = now + MAX_PAUSE_MS;
    this.#earliest = Math.min(now + pause, this.#latest);
  }
}
