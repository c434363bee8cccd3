/** Overwrites values in a stream with asterisks. Lengths stay, and with them all framing. */
import { Transform, type TransformCallback } from "node:stream";
import type { Clock } from "../../domain/index.ts";

/** How long a chunk's last word waits for its rest. A small chunk is probably a whole message. */
const HOLD_MS = { small: 5, large: 200 };
const MAX_SMALL_BYTES = 1_000;
const DELIMITERS = Buffer.from('"{}[]<>');

/**
 * Counts the bytes of the last word. What is held back must not depend on the values: a guest sees
 * where its response is divided, and could guess a value byte by byte.
 */
const countLastWord = (bytes: Buffer): number =>
  bytes.length -
  1 -
  bytes.findLastIndex((byte) => byte <= 0x20 || byte > 0x7e || DELIMITERS.includes(byte));

export class Masking extends Transform {
  readonly #values: readonly Buffer[];
  readonly #clock: Clock;
  /** The last bytes as they came, with which a value may begin. */
  #prefix: Buffer = Buffer.alloc(0);
  /** The end of that prefix as it will be sent. */
  #held: Buffer = Buffer.alloc(0);
  #timer: { cancel(): void } | undefined;

  constructor(values: readonly string[], clock: Clock) {
    super({ highWaterMark: 262_144 });
    this.#values = values.map((value) => Buffer.from(value, "latin1"));
    this.#clock = clock;
  }

  override _transform(chunk: Buffer, _encoding: string, done: TransformCallback): void {
    this.#timer?.cancel();
    const [input, output] = [this.#prefix, this.#held].map((head) =>
      head.length === 0 ? chunk : Buffer.concat([head, chunk]),
    ) as [Buffer, Buffer];
    const sent = input.length - output.length;
    let masked = output;
    for (const value of this.#values) {
      for (let at = input.indexOf(value); at >= 0; at = input.indexOf(value, at + value.length)) {
        if (masked === chunk) masked = Buffer.from(chunk);
        masked.fill("*", Math.max(0, at - sent), Math.max(0, at + value.length - sent));
      }
    }
    const longest = Math.max(1, ...this.#values.map(({ length }) => length));
    this.#prefix = input.subarray(Math.max(0, input.length - longest + 1));
    const end = Math.max(0, masked.length - countLastWord(this.#prefix));
    this.#held = masked.subarray(end);
    if (this.#held.length > 0)
      this.#timer = this.#clock.after(
        HOLD_MS[chunk.length > MAX_SMALL_BYTES ? "large" : "small"],
        () => this.#releaseIfSilent(),
      );
    done(null, end === 0 ? undefined : masked.subarray(0, end));
  }

  override _flush(done: TransformCallback): void {
    this.#timer?.cancel();
    done(null, this.#held);
  }

  /** A guest that stops reading must not get the beginning of a value that way. */
  #releaseIfSilent(): void {
    if (this.destroyed) return;
    if (this.readableLength > 0 || this.writableLength > 0 || this.isPaused()) {
      this.#timer = this.#clock.after(HOLD_MS.large, () => this.#releaseIfSilent());
      return;
    }
    this.push(this.#held);
    this.#held = Buffer.alloc(0);
  }
}
