/**
 * Frames on a data channel: u32 length, u8 kind, u32 number, then as many bytes as the length says.
 * A frame is assembled in one buffer of its size, so each byte is copied only once on arrival.
 */
export const REQUEST = 1;
export const RESPONSE = 2;
export const FAILURE = 3;
const HEAD_BYTES = 9;

export interface Frame {
  readonly kind: number;
  readonly number: number;
  readonly body: Buffer;
}

export function frameHead(kind: number, number: number, length: number): Buffer {
  const head = Buffer.allocUnsafe(HEAD_BYTES);
  head.writeUInt32BE(length, 0);
  head.writeUInt8(kind, 4);
  head.writeUInt32BE(number, 5);
  return head;
}

export class FrameAssembler {
  readonly #maxBytes: number;
  readonly #head = Buffer.alloc(HEAD_BYTES);
  #headFilled = 0;
  #body: Buffer | undefined;
  #filled = 0;

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes;
  }

  /** Calls back with each frame that these bytes complete. @throws RangeError if one is too long */
  push(bytes: Uint8Array, onFrame: (frame: Frame) => void): void {
    for (let at = 0; at < bytes.length;) {
      if (this.#body === undefined) {
        const part = bytes.subarray(at, at + HEAD_BYTES - this.#headFilled);
        this.#head.set(part, this.#headFilled);
        this.#headFilled += part.length;
        at += part.length;
        if (this.#headFilled < HEAD_BYTES) return;
        const size = this.#head.readUInt32BE(0);
        if (size > this.#maxBytes) throw new RangeError(`a frame of ${size} bytes is too long`);
        // Not from Buffer's shared pool, because it may be handed to another thread.
        this.#body = Buffer.allocUnsafeSlow(size);
        this.#filled = 0;
      }
      const part = bytes.subarray(at, at + this.#body.length - this.#filled);
      this.#body.set(part, this.#filled);
      this.#filled += part.length;
      at += part.length;
      if (this.#filled < this.#body.length) return;
      const frame = {
        kind: this.#head.readUInt8(4),
        number: this.#head.readUInt32BE(5),
        body: this.#body,
      };
      this.#body = undefined;
      this.#headFilled = 0;
      onFrame(frame);
    }
  }
}
