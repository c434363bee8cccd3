/** Masks the messages that a server sends on a WebSocket (RFC 6455), also across fragments. */
import type { Duplex } from "node:stream";
import { type FrameReader, convertFrames } from "./frame-reader.ts";
import { type HiddenValues, StreamMask } from "./hidden-values.ts";

/** Of a frame's first byte. */
const BITS = { final: 0x80, extensions: 0x70, control: 0x08 };
/** Of its second byte. Above these lengths is the bit with which only clients scramble frames. */
const LENGTH = { maxShort: 125, inTwoBytes: 126, inEightBytes: 127 };

async function readHeader(reader: FrameReader): Promise<{ bits: number; length: number }> {
  const [bits = 0, short = 0] = await reader.read(2);
  if ((bits & BITS.extensions) !== 0 || short > LENGTH.inEightBytes)
    throw new Error("the server has sent a compressed or masked WebSocket frame unasked");
  if (short <= LENGTH.maxShort) return { bits, length: short };
  const length =
    short === LENGTH.inTwoBytes
      ? (await reader.read(2)).readUInt16BE()
      : Number((await reader.read(8)).readBigUInt64BE());
  if ((bits & BITS.control) === 0 && Number.isSafeInteger(length)) return { bits, length };
  throw new Error("the server has sent a WebSocket frame that is too long");
}

function formatHeader(bits: number, length: number): Buffer {
  if (length <= LENGTH.maxShort) return Buffer.of(bits, length);
  if (length <= 0xffff) return Buffer.of(bits, LENGTH.inTwoBytes, length >> 8, length & 0xff);
  const header = Buffer.of(bits, LENGTH.inEightBytes, ...Buffer.alloc(8));
  header.writeBigUInt64BE(BigInt(length), 2);
  return header;
}

/** The end of a fragment moves to the next one. Other frames keep their lengths. */
async function* maskFrames(reader: FrameReader, values: HiddenValues): AsyncGenerator<Buffer> {
  const mask = new StreamMask(values);
  while (await reader.hasMore()) {
    const { bits, length } = await readHeader(reader);
    if ((bits & BITS.control) !== 0) {
      yield Buffer.concat([formatHeader(bits, length), values.mask(await reader.read(length))]);
      continue;
    }
    const isFinal = (bits & BITS.final) !== 0;
    const sent = Math.max(0, mask.heldBytes + length - (isFinal ? 0 : values.reach));
    // A small frame leaves in one write.
    let parts = [formatHeader(bits, sent)];
    let left = length;
    for await (const part of reader.stream(length)) {
      parts.push(mask.pass(part, "reach"));
      if ((left -= part.length) === 0) break;
      yield Buffer.concat(parts);
      parts = [];
    }
    yield Buffer.concat(isFinal ? [...parts, mask.release()] : parts);
  }
}

export const maskWebSocket = (values: HiddenValues): Duplex =>
  convertFrames((reader) => maskFrames(reader, values));
