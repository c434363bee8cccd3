/** Masks a body that has no messages of its own, and so may pause anywhere. */
import { Transform, type TransformCallback } from "node:stream";
import type { Clock } from "../../domain/index.ts";
import type { Decoder } from "./decoder.ts";
import { type HiddenValues, StreamMask } from "./hidden-values.ts";

/** How long a chunk's last word waits for its rest. A small chunk is probably a whole message. */
const HOLD_MS = { small: 5, large: 200 };
const MAX_SMALL_BYTES = 1_000;

interface MaskingOptions {
  /** Without it, the last word waits for its rest however long that takes. */
  readonly clock?: Clock | undefined;
  /** The streams between the server and this one. */
  readonly decoders?: readonly Decoder[];
}

export class Masking extends Transform {
  readonly #mask: StreamMask;
  readonly #clock: Clock | undefined;
  readonly #decoders: readonly Decoder[];
  #timer: { cancel(): void } | undefined;

  constructor(values: HiddenValues, { clock, decoders = [] }: MaskingOptions) {
    super({ highWaterMark: 262_144 });
    this.#mask = new StreamMask(values);
    this.#clock = clock;
    this.#decoders = decoders;
  }

  override _transform(chunk: Buffer, _encoding: string, done: TransformCallback): void {
    this.#timer?.cancel();
    const bytes = this.#mask.pass(chunk, "word");
    const received = this.#decoders[0]?.lastChunkBytes ?? chunk.length;
    if (this.#mask.heldBytes > 0) this.#wait(received > MAX_SMALL_BYTES ? "large" : "small");
    done(null, bytes.length === 0 ? undefined : bytes);
  }

  override _flush(done: TransformCallback): void {
    this.#timer?.cancel();
    done(null, this.#mask.release());
  }

  #wait(size: keyof typeof HOLD_MS): void {
    this.#timer = this.#clock?.after(HOLD_MS[size], () => this.#releaseIfSilent());
  }

  /** Neither a guest that stops reading nor a slow decoder may reveal the beginning of a value. */
  #releaseIfSilent(): void {
    if (this.destroyed) return;
    const isBusy = this.readableLength > 0 || this.writableLength > 0 || this.isPaused();
    if (isBusy || this.#decoders.some((decoder) => decoder.isBusy)) this.#wait("large");
    else this.push(this.#mask.release());
  }
}
