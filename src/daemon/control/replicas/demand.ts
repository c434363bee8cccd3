/**
 * Remembers which on-demand templates this node has used lately. It keeps a replica of these even
 * if it is no holder. The list is in memory: after a restart only replicas with sandboxes stay.
 */
import type { Clock } from "../../../domain/index.ts";

/** An unused replica stays for this long, so that the next start needs no preparation. */
const KEPT_MS = 60 * 60_000;
/** Bounds the replicas' folders, and their facts in the catalog of every member. */
const MAX_KEPT = 100;
/** Younger entries stay in any case: their sandboxes may not have a ref yet. */
const MIN_KEPT_MS = 60_000;

export class Demand {
  readonly #clock: Pick<Clock, "monotonic">;
  /** Time of the last use by template id, oldest first. */
  readonly #usedAt = new Map<string, number>();

  constructor(clock: Pick<Clock, "monotonic">) {
    this.#clock = clock;
  }

  has(templateId: string): boolean {
    return this.#usedAt.has(templateId);
  }

  note(templateId: string): void {
    this.#usedAt.delete(templateId);
    this.#usedAt.set(templateId, this.#clock.monotonic());
  }

  forget(templateId: string): void {
    this.#usedAt.delete(templateId);
  }

  /**
   * Forgets the entries that are too old or too many.
   * @param maxKept replaces the usual limit
   * @returns their ids
   */
  expire(isBusy: (templateId: string) => boolean, maxKept = MAX_KEPT): string[] {
    const now = this.#clock.monotonic();
    const expired: string[] = [];
    for (const [id, at] of this.#usedAt) {
      if (now - at < (this.#usedAt.size > maxKept ? MIN_KEPT_MS : KEPT_MS)) break;
      if (isBusy(id)) continue;
      this.#usedAt.delete(id);
      expired.push(id);
    }
    return expired;
  }
}
