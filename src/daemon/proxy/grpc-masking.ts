/** Masks the messages of gRPC, gRPC-Web and Connect, each of which may be compressed by itself. */
import type { Duplex } from "node:stream";
import { Decoder, requireCoding } from "./decoder.ts";
import { type FrameReader, convertFrames } from "./frame-reader.ts";
import { type HiddenValues, StreamMask } from "./hidden-values.ts";

const HEADER_BYTES = 5;
const COMPRESSED = 0x01;
/** Connect and gRPC-Web each have a flag for their last message. */
const KNOWN_FLAGS = COMPRESSED | 0x02 | 0x80;
/** A compressed message is kept in memory. Other messages may have any size. */
const MAX_COMPRESSED_MIB = 4;
const MAX_DECOMPRESSED_MIB = 256;
const MIB = 1_048_576;

interface Message {
  readonly header: Buffer;
  readonly parts: AsyncIterable<Buffer>;
}

/** Decompresses twice, since the length comes first and the result may be too large to keep. */
async function decompress(flags: number, bytes: Buffer, coding: string): Promise<Message> {
  const decode = (): AsyncIterable<Buffer> => new Decoder(coding).end(bytes);
  let length = 0;
  for await (const part of decode())
    if ((length += part.length) > MAX_DECOMPRESSED_MIB * MIB)
      throw new Error(`a compressed message expands to more than ${MAX_DECOMPRESSED_MIB} MiB`);
  const header = Buffer.of(flags & ~COMPRESSED, 0, 0, 0, 0);
  header.writeUInt32BE(length, 1);
  return { header, parts: decode() };
}

async function readMessage(reader: FrameReader, coding: string | undefined): Promise<Message> {
  const header = await reader.read(HEADER_BYTES);
  const [flags, length] = [header.readUInt8(), header.readUInt32BE(1)];
  if ((flags & ~KNOWN_FLAGS) !== 0) throw new Error("the response is not valid gRPC");
  if ((flags & COMPRESSED) === 0) return { header, parts: reader.stream(length) };
  if (coding === undefined) throw new Error("a compressed message does not name its encoding");
  if (length > MAX_COMPRESSED_MIB * MIB)
    throw new Error(`a compressed message has more than ${MAX_COMPRESSED_MIB} MiB`);
  return decompress(flags, await reader.read(length), coding);
}

/** @throws Error for a coding that the proxy cannot decode */
export function maskGrpc(values: HiddenValues, coding: string | undefined): Duplex {
  if (coding !== undefined) requireCoding(coding);
  return convertFrames(async function* (reader) {
    // Headers pass the same mask, for a body that only looks like messages.
    const mask = new StreamMask(values);
    while (await reader.hasMore()) {
      const { header, parts } = await readMessage(reader, coding);
      yield mask.pass(header, "reach");
      for await (const part of parts) yield mask.pass(part, "reach");
      if (reader.isDrained) yield mask.release();
    }
    yield mask.release();
  });
}
