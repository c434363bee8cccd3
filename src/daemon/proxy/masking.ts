/** Overwrites values in a stream with asterisks. Lengths stay, and with them all framing. */
import { Transform, type TransformCallback } from "node:stream";
import type { Clock } from "../../domain/index.ts";

/** What may be the beginning of a value waits this long for the rest. */
const HOLD_MS = 200;

/** Counts the bytes at the end with which the value begins. */
function countPrefix(bytes: Buffer, value: Buffer): number {
  const first = value[0] ?? 0;
  for (
    let at = bytes.indexOf(first, Math.max(0, bytes.length - value.length + 1));
    at >= 0;
    at = bytes.indexOf(first, at + 1)
  )
    if (bytes.compare(value, 0, bytes.length - at, at) === 0) return bytes.length - at;
  return 0;
}

export class Masking extends Transform {
  readonly #values: readonly Buffer[];
  readonly #clock: Clock;
  /** The last bytes as they came, if a value begins with them. */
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
    const kept = Math.max(0, ...this.#values.map((value) => countPrefix(input, value)));
    const end = Math.max(0, masked.length - kept);
    [this.#prefix, this.#held] = [input.subarray(input.length - kept), masked.subarray(end)];
    if (kept > 0) this.#timer = this.#clock.after(HOLD_MS, () => this.#releaseIfSilent());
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
      this.#timer = this.#clock.after(HOLD_MS, () => this.#releaseIfSilent());
      return;
    }
    this.push(this.#held);
    this.#held = Buffer.alloc(0);
  }
}
