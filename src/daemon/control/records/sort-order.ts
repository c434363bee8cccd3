/**
 * Keeps the order of a list while its items change: newest first, by the time of their creation and
 * their id. Neither changes, so a reader who goes from page to page misses nothing.
 */
import { lowerBound } from "../../../domain/index.ts";

export interface IndexEntry {
  readonly id: string;
  readonly key: string;
}

const sortKey = (entry: IndexEntry): string => entry.key;

export class SortedIndex {
  readonly #byId = new Map<string, IndexEntry>();
  /** Oldest first. */
  readonly #sorted: IndexEntry[] = [];

  constructor(items: Iterable<{ readonly id: string; readonly created_at: string }> = []) {
    for (const { id, created_at } of items) {
      const entry = { id, key: `${created_at}/${id}` };
      this.#byId.set(id, entry);
      this.#sorted.push(entry);
    }
    this.#sorted.sort((a, b) => (a.key < b.key ? -1 : 1));
  }

  /** Adds the item, or removes it if it has no time. */
  set(id: string, created_at: string | undefined): void {
    const known = this.#byId.get(id);
    const key = created_at === undefined ? undefined : `${created_at}/${id}`;
    if (known?.key === key) return;
    if (known !== undefined) {
      this.#sorted.splice(lowerBound(this.#sorted, known.key, sortKey), 1);
      this.#byId.delete(id);
    }
    if (key === undefined) return;
    const entry = { id, key };
    this.#byId.set(id, entry);
    this.#sorted.splice(lowerBound(this.#sorted, key, sortKey), 0, entry);
  }

  /** Yields the entries after `key`, newest first. The list may change during the iteration. */
  *from(key?: string): Iterable<IndexEntry> {
    let at = key === undefined ? this.#sorted.length : lowerBound(this.#sorted, key, sortKey);
    for (;;) {
      const entry = this.#sorted[at - 1];
      if (entry === undefined) return;
      yield entry;
      at = this.#sorted[at - 1] === entry ? at - 1 : lowerBound(this.#sorted, entry.key, sortKey);
    }
  }
}
