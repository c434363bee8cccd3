/**
 * Frames between the host and a guest's agent (native/guest/agent/agent.h): bytes of payload, type
 * and stream, each 4 bytes, little-endian, then the payload.
 */
import { AppError } from "../../domain/index.ts";

/**
 * Sent before a session's first frame, in both directions. Never occurs within a frame, so that it
 * ends one that a previous daemon or the state before a restore has left unfinished.
 */
export const MARK = Buffer.from("\x9c\x1b\xe4agent\x8f\x02\xd7link\xf3", "latin1");
export const HEAD_BYTES = 12;
export const FRAME_BYTES = 65_536;

export const REQUEST = {
  hello: 1,
  renew: 2,
  start: 3,
  input: 4,
  inputEnd: 5,
  forget: 6,
  signal: 7,
  resize: 8,
  credit: 9,
  open: 10,
  dial: 11,
  fileWork: 12,
  watch: 13,
  clock: 14,
  adjust: 15,
  logTaken: 16,
  accept: 17,
  enterRoot: 18,
  mount: 19,
  limit: 20,
  part: 21,
  message: 22,
  networks: 23,
  folder: 24,
  export: 25,
  hold: 26,
  attach: 27,
  confirm: 28,
  release: 29,
  killLeftovers: 30,
} as const;

export const RESPONSE = {
  welcome: 32,
  process: 33,
  listed: 34,
  started: 35,
  output: 36,
  errors: 37,
  taken: 38,
  exited: 39,
  done: 40,
  watched: 41,
  time: 42,
  log: 43,
  message: 44,
} as const;

export interface Frame {
  readonly type: number;
  readonly stream: number;
  readonly payload: Buffer;
}

/** A payload's part: a number of 4 bytes, one of 8, a text ended by a zero byte, or bytes. */
export type Part = number | bigint | string | Uint8Array;

/** @throws AppError invalid_request when a text contains a zero byte */
export function encode(...parts: readonly Part[]): Buffer {
  return Buffer.concat(
    parts.map((part) => {
      if (typeof part === "string") {
        if (part.includes("\0")) {
          throw new AppError("invalid_request", "a name or argument contains a zero byte");
        }
        return Buffer.from(`${part}\0`);
      }
      if (typeof part === "object") return part;
      const bytes = Buffer.alloc(typeof part === "bigint" ? 8 : 4);
      if (typeof part === "bigint") bytes.writeBigInt64LE(BigInt.asIntN(64, part));
      else bytes.writeUInt32LE(part >>> 0);
      return bytes;
    }),
  );
}

/** A list of texts, as `encode` takes it. */
export const texts = (list: readonly string[]): readonly Part[] => [list.length, ...list];

const NO_BYTES = Buffer.alloc(0);

/** Splits what a guest sends into frames, from the mark and welcome of this session on. */
export class FrameReader {
  readonly #isOurs: (frame: Frame) => boolean;
  #rest: Buffer = NO_BYTES;
  /** A frame whose payload is arriving in pieces, and the bytes of it that are there. */
  #partial: { readonly frame: Frame; filled: number } | undefined;
  #hasBegun = false;

  /** @param isOurs recognises the session's first frame */
  constructor(isOurs: (frame: Frame) => boolean) {
    this.#isOurs = isOurs;
  }

  /**
   * A payload is a view of `bytes`, or has a buffer of its own. The reader keeps no view of `bytes`
   * after the last frame.
   * @throws Error when a frame of this session is over the limit
   */
  *read(bytes: Buffer): Generator<Frame> {
    const partial = this.#partial;
    if (partial === undefined) {
      this.#rest = this.#rest.length === 0 ? bytes : Buffer.concat([this.#rest, bytes]);
    } else {
      const copied = bytes.copy(partial.frame.payload, partial.filled);
      partial.filled += copied;
      if (partial.filled < partial.frame.payload.length) return;
      this.#partial = undefined;
      this.#rest = bytes.subarray(copied);
      yield partial.frame;
    }
    while (this.#hasBegun || this.#seek()) {
      const frame = this.#next();
      if (frame === undefined) break;
      if (!this.#hasBegun && !this.#isOurs(frame)) continue;
      this.#hasBegun = true;
      yield frame;
    }
    this.#rest = this.#rest.length === 0 ? NO_BYTES : Buffer.from(this.#rest);
  }

  /** Moves behind the next mark. The frame after it may not have arrived completely. */
  #seek(): boolean {
    for (;;) {
      const at = this.#rest.indexOf(MARK);
      if (at < 0) {
        this.#rest = this.#rest.subarray(Math.max(0, this.#rest.length - MARK.length + 1));
        return false;
      }
      const after = at + MARK.length;
      if (this.#rest.length < after + HEAD_BYTES) return false;
      const size = this.#rest.readUInt32LE(after);
      if (size <= FRAME_BYTES && this.#rest.length < after + HEAD_BYTES + size) return false;
      this.#rest = this.#rest.subarray(after);
      if (size <= FRAME_BYTES) return true;
    }
  }

  #next(): Frame | undefined {
    if (this.#rest.length < HEAD_BYTES) return undefined;
    const size = this.#rest.readUInt32LE(0);
    if (size > FRAME_BYTES) throw new Error("the guest's agent sent a frame over the limit");
    const type = this.#rest.readUInt32LE(4);
    const stream = this.#rest.readUInt32LE(8);
    const arrived = this.#rest.subarray(HEAD_BYTES, HEAD_BYTES + size);
    this.#rest = this.#rest.subarray(HEAD_BYTES + arrived.length);
    if (arrived.length === size) return { type, stream, payload: arrived };
    const payload = Buffer.allocUnsafe(size);
    this.#partial = { frame: { type, stream, payload }, filled: arrived.copy(payload) };
    return undefined;
  }
}
