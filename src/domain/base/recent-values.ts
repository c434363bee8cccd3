/** Keeps the values that were used last, within a capacity. The newest value always stays. */
export class RecentValues<Value> {
  readonly #capacity: number;
  readonly #measure: (value: Value) => number;
  /** The least recently used value comes first. */
  readonly #values = new Map<string, Value>();
  #size = 0;

  /** @param measure by default, the capacity is a number of values */
  constructor(capacity: number, measure: (value: Value) => number = () => 1) {
    this.#capacity = capacity;
    this.#measure = measure;
  }

  get(key: string): Value | undefined {
    const value = this.#values.get(key);
    if (value !== undefined) this.set(key, value);
    return value;
  }

  set(key: string, value: Value): void {
    this.#delete(key);
    this.#values.set(key, value);
    this.#size += this.#measure(value);
    for (const oldest of this.#values.keys()) {
      if (this.#size <= this.#capacity || oldest === key) return;
      this.#delete(oldest);
    }
  }

  #delete(key: string): void {
    const value = this.#values.get(key);
    if (value !== undefined) this.#size -= this.#measure(value);
    this.#values.delete(key);
  }
}
