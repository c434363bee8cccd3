/** A message in a stream of the Connect protocol: a byte of flags, its length in 4 bytes, and JSON. */

export const HEAD_BYTES = 5;

export function toFrame(json: string, flags = 0): Buffer {
  const bytes = Buffer.allocUnsafe(HEAD_BYTES + Buffer.byteLength(json));
  bytes.writeUInt8(flags, 0);
  bytes.writeUInt32BE(bytes.length - HEAD_BYTES, 1);
  bytes.write(json, HEAD_BYTES);
  return bytes;
}
