/** Splits a stream into messages that begin with their whole length, in 4 bytes, little-endian. */
import { AppError } from "./errors.ts";

export class MessageReader {
  readonly #limits: { readonly min: number; readonly max: number };
  readonly #length = new Uint8Array(4);
  /** The start of a message, or of its length. */
  #begun = this.#length;
  #filled = 0;

  constructor(limits: { readonly min: number; readonly max: number }) {
    this.#limits = limits;
  }

  /** A message may be a view of the bytes. @throws AppError invalid_request */
  *read(bytes: Uint8Array): Generator<Uint8Array> {
    for (let at = 0; at < bytes.length;) {
      const whole =
        this.#filled === 0 && at + 4 <= bytes.length ? this.#readLength(bytes, at) : Infinity;
      if (at + whole <= bytes.length) {
        yield bytes.subarray(at, (at += whole));
        continue;
      }
      const begun = this.#begun;
      const part = bytes.subarray(at, at + begun.length - this.#filled);
      begun.set(part, this.#filled);
      at += part.length;
      if ((this.#filled += part.length) < begun.length) return;
      if (begun === this.#length) {
        this.#begun = new Uint8Array(this.#readLength(begun, 0));
        this.#begun.set(begun);
      } else {
        [this.#begun, this.#filled] = [this.#length, 0];
        yield begun;
      }
    }
  }

  #readLength(bytes: Uint8Array, at: number): number {
    const length = new DataView(bytes.buffer, bytes.byteOffset + at, 4).getUint32(0, true);
    if (length >= this.#limits.min && length <= this.#limits.max) return length;
    throw new AppError("invalid_request", `a message cannot have ${length} bytes`);
  }
}
