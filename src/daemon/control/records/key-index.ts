/** Finds records by keys that are derived from them. It is filled at its first use. */
import type { Catalog, Entry } from "../../../domain/index.ts";

export interface KeyRule {
  /** Lists the ids that may have keys. */
  list(): Iterable<string>;
  /** Lists the ids whose keys this entry may have changed. */
  listChanged(entry: Entry): Iterable<string>;
  listKeys(id: string): readonly string[];
}

const NONE: ReadonlySet<string> = new Set();

export class KeyIndex {
  readonly #rule: KeyRule;
  readonly #keys = new Map<string, readonly string[]>();
  readonly #ids = new Map<string, Set<string>>();
  #isLoaded = false;

  constructor(catalog: Pick<Catalog, "subscribe">, rule: KeyRule) {
    this.#rule = rule;
    catalog.subscribe((entry) => {
      if (this.#isLoaded) for (const id of rule.listChanged(entry)) this.#update(id);
    });
  }

  /** Returns the ids that have the key. The set changes with the catalog. */
  get(key: string): ReadonlySet<string> {
    if (!this.#isLoaded) for (const id of this.#rule.list()) this.#update(id);
    this.#isLoaded = true;
    return this.#ids.get(key) ?? NONE;
  }

  #update(id: string): void {
    for (const key of this.#keys.get(id) ?? []) {
      const ids = this.#ids.get(key);
      if (ids?.delete(id) === true && ids.size === 0) this.#ids.delete(key);
    }
    const keys = this.#rule.listKeys(id);
    if (keys.length === 0) this.#keys.delete(id);
    else this.#keys.set(id, keys);
    for (const key of keys) this.#ids.set(key, (this.#ids.get(key) ?? new Set<string>()).add(id));
  }
}

/** Returns the part of a rule for records of one kind that get their keys from nothing else. */
export const followKind = (
  catalog: Pick<Catalog, "list">,
  kind: "template" | "tag",
): Omit<KeyRule, "listKeys"> => ({
  list: () => Array.from(catalog.list(kind), ({ id }) => id),
  listChanged: (entry) => (entry.kind === kind ? [entry.id] : []),
});
