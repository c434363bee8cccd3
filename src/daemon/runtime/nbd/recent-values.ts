/** Keeps the values that were used last, within a number of bytes. */
export class RecentValues<Value> {
  readonly #maxBytes: number;
  readonly #measure: (value: Value) => number;
  /** The least recently used value comes first. */
  readonly #values = new Map<string, Value>();
  #bytes = 0;

  constructor(maxBytes: number, measure: (value: Value) => number) {
    this.#maxBytes = maxBytes;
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
    this.#bytes += this.#measure(value);
    for (const oldest of this.#values.keys()) {
      if (this.#bytes <= this.#maxBytes) return;
      this.#delete(oldest);
    }
  }

  #delete(key: string): void {
    const value = this.#values.get(key);
    if (value !== undefined) this.#bytes -= this.#measure(value);
    this.#values.delete(key);
  }
}
