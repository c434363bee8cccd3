/**
 * Keeps the order of a list while its items change: newest first, by the time of their creation and
 * their id. Neither changes, so a reader who goes from page to page misses nothing.
 */
import { lowerBound } from "../../../domain/index.ts";

export interface Place {
  readonly id: string;
  readonly key: string;
}

const keyOf = (place: Place): string => place.key;

export class Places {
  readonly #byId = new Map<string, Place>();
  /** Oldest first. */
  readonly #sorted: Place[] = [];

  constructor(items: Iterable<{ readonly id: string; readonly created_at: string }> = []) {
    for (const { id, created_at } of items) {
      const place = { id, key: `${created_at}/${id}` };
      this.#byId.set(id, place);
      this.#sorted.push(place);
    }
    this.#sorted.sort((a, b) => (a.key < b.key ? -1 : 1));
  }

  /** Adds the item, or removes it if it has no time. */
  set(id: string, created_at: string | undefined): void {
    const known = this.#byId.get(id);
    const key = created_at === undefined ? undefined : `${created_at}/${id}`;
    if (known?.key === key) return;
    if (known !== undefined) {
      this.#sorted.splice(lowerBound(this.#sorted, known.key, keyOf), 1);
      this.#byId.delete(id);
    }
    if (key === undefined) return;
    const place = { id, key };
    this.#byId.set(id, place);
    this.#sorted.splice(lowerBound(this.#sorted, key, keyOf), 0, place);
  }

  /** Yields the entries after `key`, newest first. The list may change during the iteration. */
  *from(key?: string): Iterable<Place> {
    let at = key === undefined ? this.#sorted.length : lowerBound(this.#sorted, key, keyOf);
    for (;;) {
      const place = this.#sorted[at - 1];
      if (place === undefined) return;
      yield place;
      at = this.#sorted[at - 1] === place ? at - 1 : lowerBound(this.#sorted, place.key, keyOf);
    }
  }
}
