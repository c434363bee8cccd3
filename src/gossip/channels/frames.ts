/** Frames between members: u32 length, u8 kind, u32 number, then as many bytes as the length says. */
import { FrameSplitter } from "../../system/frame-splitter.ts";

export const REQUEST = 1;
export const RESPONSE = 2;
export const FAILURE = 3;
export const HEAD_BYTES = 9;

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

export const readBodyLength = (bytes: Buffer, start: number): number => bytes.readUInt32BE(start);

export const decodeFrame = (bytes: Buffer): Frame => ({
  kind: bytes.readUInt8(4),
  number: bytes.readUInt32BE(5),
  body: bytes.subarray(HEAD_BYTES),
});

/** Reading throws RangeError for a frame that is too long. */
export const createChannelSplitter = (maxBodyBytes: number): FrameSplitter =>
  new FrameSplitter({
    headBytes: HEAD_BYTES,
    measure(bytes, start) {
      const length = readBodyLength(bytes, start);
      if (length > maxBodyBytes) throw new RangeError(`a frame of ${length} bytes is too long`);
      return HEAD_BYTES + length;
    },
  });
