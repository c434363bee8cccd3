/** Splits a stream into frames whose head says how long they are. */
import { AppError } from "../domain/core.ts";

export interface FrameFormat {
  readonly headBytes: number;
  /**
   * Returns the length of the frame at `start`, with its head. At least the head has arrived.
   * @throws for a length that the format does not allow
   */
  readonly measure: (bytes: Buffer, start: number) => number;
}

const NO_BYTES = Buffer.alloc(0);

export class FrameSplitter {
  readonly #format: FrameFormat;
  /** A head that is arriving in pieces. */
  #head = NO_BYTES;
  /** A frame that is arriving in pieces. Each byte is copied once, into a buffer of its size. */
  #partial: { readonly frame: Buffer; filled: number } | undefined;

  constructor(format: FrameFormat) {
    this.#format = format;
  }

  /**
   * Yields the frames that the piece completes, with their heads. A frame may be a view of the
   * piece, but the splitter keeps none, so the caller may use the piece's memory again.
   * @throws as `measure`
   */
  *read(piece: Uint8Array): Generator<Buffer> {
    let bytes = Buffer.isBuffer(piece)
      ? piece
      : Buffer.from(piece.buffer, piece.byteOffset, piece.length);
    let start = 0;
    const partial = this.#partial;
    if (partial !== undefined) {
      start = bytes.copy(partial.frame, partial.filled);
      partial.filled += start;
      if (partial.filled < partial.frame.length) return;
      this.#partial = undefined;
      yield partial.frame;
    } else if (this.#head.length > 0) {
      bytes = Buffer.concat([this.#head, bytes]);
      this.#head = NO_BYTES;
    }
    while (bytes.length - start >= this.#format.headBytes) {
      const length = this.#format.measure(bytes, start);
      if (start + length > bytes.length) {
        // Not from Buffer's shared pool, because a frame may be handed to another thread.
        const frame = Buffer.allocUnsafeSlow(length);
        this.#partial = { frame, filled: bytes.copy(frame, 0, start) };
        return;
      }
      yield bytes.subarray(start, start + length);
      start += length;
    }
    if (start < bytes.length) this.#head = Buffer.from(bytes.subarray(start));
  }
}

/**
 * Splits messages that begin with their whole length, in 4 bytes, little-endian. Reading throws
 * AppError invalid_request for a length outside the limits.
 */
export function createMessageSplitter(limits: {
  readonly min: number;
  readonly max: number;
}): FrameSplitter {
  return new FrameSplitter({
    headBytes: 4,
    measure(bytes, start) {
      const length = bytes.readUInt32LE(start);
      if (length >= limits.min && length <= limits.max) return length;
      throw new AppError("invalid_request", `a message cannot have ${length} bytes`);
    },
  });
}
