/** Numbers the values that many refs share from 1 on, and forgets each with its last use. */

/** A value that `count` slots refer to by its number. */
export interface Shared<T> {
  readonly key: string;
  readonly number: number;
  readonly value: T;
  count: number;
}

/** Hashes a part of a text with FNV-1a. */
export function hashRange(text: string, from: number, to: number): number {
  let hash = 0x811c9dc5 | 0;
  for (let at = from; at < to; at++) hash = Math.imul(hash ^ text.charCodeAt(at), 0x01000193);
  return hash ^ (hash >>> 16);
}

const CACHED = 1 << 16;

export class Numbered<T> {
  readonly byKey = new Map<string, Shared<T>>();
  readonly #byNumber: (Shared<T> | undefined)[] = [undefined];
  readonly #unused: number[] = [];
  readonly #make: (key: string) => T;
  #latest: Shared<T> | undefined;
  /** By hash: the number of the key that `usePart` saw last. It may stand for another key now. */
  readonly #cached = new Int32Array(CACHED);

  constructor(make: (key: string) => T) {
    this.#make = make;
  }

  /** Takes over the values of another thread, none of which was released. */
  adopt(all: readonly Shared<T>[]): void {
    for (const shared of all) {
      this.byKey.set(shared.key, shared);
      this.#byNumber[shared.number] = shared;
    }
  }

  at(number: number): Shared<T> {
    const shared = this.#byNumber[number];
    if (shared === undefined) throw new RangeError(`no ref uses the value ${number}`);
    return shared;
  }

  use(key: string): Shared<T> {
    let shared = this.#latest?.key === key ? this.#latest : this.byKey.get(key);
    if (shared === undefined) {
      const number = this.#unused.pop() ?? this.byKey.size + 1;
      // A copy, because a part of a row's text would keep all of it in memory.
      shared = {
        key: JSON.parse(JSON.stringify(key)) as string,
        number,
        value: this.#make(key),
        count: 0,
      };
      this.byKey.set(shared.key, shared);
      this.#byNumber[number] = shared;
    }
    shared.count++;
    return (this.#latest = shared);
  }

  /** Like `use`, for a part of a text. A Map is slow to hash such a part, so a cache is first. */
  usePart(text: string, from: number, to: number): Shared<T> {
    const cacheIndex = hashRange(text, from, to) & (CACHED - 1);
    const key = text.slice(from, to);
    const cached = this.#byNumber[this.#cached[cacheIndex] ?? 0];
    if (cached?.key === key) {
      cached.count++;
      return cached;
    }
    const shared = this.use(key);
    this.#cached[cacheIndex] = shared.number;
    return shared;
  }

  release(number: number): void {
    const shared = this.at(number);
    if (--shared.count > 0) return;
    this.byKey.delete(shared.key);
    this.#byNumber[number] = undefined;
    this.#unused.push(number);
    this.#latest = undefined;
  }
}
