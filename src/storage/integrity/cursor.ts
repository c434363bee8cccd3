/** Reads LevelDB's and Snappy's encodings of numbers. Past the end, it reads zeros. */
export class Cursor {
  readonly #bytes: Buffer;
  #at = 0;

  constructor(bytes: Buffer) {
    this.#bytes = bytes;
  }

  get isDone(): boolean {
    return this.#at >= this.#bytes.length;
  }

  skip(count: number): void {
    this.#at += count;
  }

  take(count: number): Buffer {
    return this.#bytes.subarray(this.#at, (this.#at += count));
  }

  /** Reads a little-endian number of `count` bytes. */
  fixed(count: number): number {
    let value = 0;
    for (let left = count, scale = 1; left > 0; left--, scale *= 256) {
      value += (this.#bytes[this.#at++] ?? 0) * scale;
    }
    return value;
  }

  varint(): number {
    for (let value = 0, scale = 1; ; scale *= 128) {
      const byte = this.#bytes[this.#at++] ?? 0;
      value += (byte & 127) * scale;
      if (byte < 128) return value;
    }
  }
}
