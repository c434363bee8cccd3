/** Keeps a copy of a large table current, at a cost that depends on what has changed. */
import { KeyedLock } from "./keyed-lock.ts";

/**
 * What has changed since the last call, for a single reader. The changes of tables with different
 * keys are merged by joining the lists, and adding the sizes.
 */
export interface Changes<T> {
  readonly changed: readonly (readonly [key: string, value: T])[];
  readonly removed: readonly string[];
  /** Of the whole table. */
  readonly size: number;
}

/** With `isFull`, all entries count as changed. */
export type TakeChanges<T> = (options: { readonly isFull: boolean }) => Promise<Changes<T>>;

/** The values must be JSON. */
export class ChangeSource<T> {
  #reported = new Map<string, string>();

  take(entries: Iterable<readonly [string, T]>, isFull: boolean): Changes<T> {
    const before = isFull ? new Map<string, string>() : this.#reported;
    const changed: (readonly [string, T])[] = [];
    this.#reported = new Map();
    for (const entry of entries) {
      const [key, text] = [entry[0], JSON.stringify(entry[1])];
      this.#reported.set(key, text);
      if (before.get(key) !== text) changed.push(entry);
      before.delete(key);
    }
    return { changed, removed: [...before.keys()], size: this.#reported.size };
  }
}

export class ChangeMirror<T> {
  readonly #lock = new KeyedLock();
  /** Undefined when changes may have been lost. */
  #entries: Map<string, T> | undefined;

  /** @returns the present table, which later reads leave unchanged */
  read(take: TakeChanges<T>): Promise<ReadonlyMap<string, T>> {
    return this.#lock.run("", () => this.#read(take));
  }

  async #read(take: TakeChanges<T>): Promise<ReadonlyMap<string, T>> {
    const known = this.#entries;
    this.#entries = undefined;
    const { changed, removed, size } = await take({ isFull: known === undefined });
    const entries = known && changed.length + removed.length === 0 ? known : new Map(known);
    for (const key of removed) entries.delete(key);
    for (const [key, value] of changed) entries.set(key, value);
    // A source that has started anew does not know what was removed before.
    if (known !== undefined && entries.size !== size) return this.#read(take);
    this.#entries = entries;
    return entries;
  }
}
