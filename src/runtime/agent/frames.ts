/**
 * Frames between the host and a guest's agent (native/guest/agent/protocol.h): bytes of payload, type
 * and stream, each 4 bytes, little-endian, then the payload.
 */
import { AppError, decodeFileName, encodeFileName, isFileNameText } from "../../domain/index.ts";
import { FrameSplitter } from "../../system/frame-splitter.ts";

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

/** Any text may be a file's name, because programs get paths as their arguments. */
function encodeText(text: string): Buffer {
  if (!text.includes("\0")) return Buffer.from(`${text}\0`);
  if (isFileNameText(text)) return Buffer.concat([encodeFileName(text), Buffer.of(0)]);
  throw new AppError("invalid_request", "a name or argument contains a zero byte");
}

/** @throws AppError invalid_request when a text contains a zero byte */
export function encode(...parts: readonly Part[]): Buffer {
  return Buffer.concat(
    parts.map((part) => {
      if (typeof part === "string") return encodeText(part);
      if (typeof part === "object") return part;
      const bytes = Buffer.alloc(typeof part === "bigint" ? 8 : 4);
      if (typeof part === "bigint") bytes.writeBigInt64LE(BigInt.asIntN(64, part));
      else bytes.writeUInt32LE(part >>> 0);
      return bytes;
    }),
  );
}

/** Reads a file's name that ends at a zero byte. @returns the name, and the bytes after it */
export function splitFileName(bytes: Buffer): [name: string, rest: Buffer] {
  const end = bytes.includes(0) ? bytes.indexOf(0) : bytes.length;
  return [decodeFileName(bytes.subarray(0, end)), bytes.subarray(end + 1)];
}

/** A list of texts, as `encode` takes it. */
export const texts = (list: readonly string[]): readonly Part[] => [list.length, ...list];

const NO_BYTES = Buffer.alloc(0);

const readPayloadLength = (bytes: Buffer, start = 0): number => bytes.readUInt32LE(start);

function measureFrame(bytes: Buffer, start: number): number {
  const length = readPayloadLength(bytes, start);
  if (length > FRAME_BYTES) throw new Error("the guest's agent sent a frame over the limit");
  return HEAD_BYTES + length;
}

const decodeFrame = (bytes: Buffer): Frame => ({
  type: bytes.readUInt32LE(4),
  stream: bytes.readUInt32LE(8),
  payload: bytes.subarray(HEAD_BYTES),
});

/** Reads the frames that a guest sends, from the mark and welcome of this session on. */
export class SessionReader {
  readonly #isOurs: (frame: Frame) => boolean;
  readonly #splitter = new FrameSplitter({ headBytes: HEAD_BYTES, measure: measureFrame });
  /** Bytes in which the session may yet turn out to begin. */
  #undecided: Buffer = NO_BYTES;
  #hasBegun = false;

  /** @param isOurs recognises the session's first frame */
  constructor(isOurs: (frame: Frame) => boolean) {
    this.#isOurs = isOurs;
  }

  /**
   * A payload may be a view of `bytes`. The reader keeps no view of `bytes` after the last frame.
   * @throws Error when a frame of this session is over the limit
   */
  *read(bytes: Buffer): Generator<Frame> {
    const ofSession = this.#hasBegun ? bytes : this.#seekSession(bytes);
    for (const frame of this.#splitter.read(ofSession)) yield decodeFrame(frame);
  }

  /** Returns the bytes from the session's first frame on, once that frame is complete. */
  #seekSession(bytes: Buffer): Buffer {
    let rest = Buffer.concat([this.#undecided, bytes]);
    for (let at = rest.indexOf(MARK); at >= 0; at = rest.indexOf(MARK)) {
      const marked = rest.subarray(at + MARK.length);
      const length = marked.length < HEAD_BYTES ? 0 : readPayloadLength(marked);
      const end = HEAD_BYTES + length;
      if (length > FRAME_BYTES) {
        rest = marked;
      } else if (marked.length < end) {
        this.#undecided = rest.subarray(at);
        return NO_BYTES;
      } else if (this.#isOurs(decodeFrame(marked.subarray(0, end)))) {
        this.#hasBegun = true;
        this.#undecided = NO_BYTES;
        return marked;
      } else {
        rest = marked.subarray(end);
      }
    }
    // The end may be the beginning of a mark.
    this.#undecided = rest.subarray(1 - MARK.length);
    return NO_BYTES;
  }
}
