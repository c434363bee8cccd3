/**
 * Compresses a response with chunks or a manifest. Its first byte says whether it is compressed.
 */
import { AppError } from "../../../domain/index.ts";
import { Deflater, inflateChunk, type Compressor } from "../../../gossip/index.ts";
import { RESPONSE_BYTES } from "./move-rpc.ts";

export async function pack(compress: Compressor | undefined, plain: Uint8Array) {
  const { bytes, deflated } = await new Deflater(compress).deflate(plain);
  return Buffer.concat([Uint8Array.of(Number(deflated)), bytes]);
}

/** @throws AppError wire_invalid */
export async function unpack(compress: Compressor | undefined, packed: Uint8Array) {
  const body = packed.subarray(1);
  const plain = packed[0] === 0 ? body : await inflateChunk(compress, body, RESPONSE_BYTES);
  if (plain === undefined) throw new AppError("wire_invalid", "chunks cannot be decompressed");
  return plain;
}
