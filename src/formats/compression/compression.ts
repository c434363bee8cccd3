import type { LayerDescriptor } from "../../domain/index.ts";

/** Number of bytes that identify a compression. */
export const MAGIC_BYTES = 10;
/** Number of bytes that tell every compression from a plain archive, except for bzip2. */
const SHORT_MAGIC_BYTES = 4;

/** A level follows, and then the first block, or the end of a stream without one. */
const BZIP2 = /^BZh[1-9](?:1AY&SY|\x17rE8P\x90)/;

/**
 * Detects the compression from the data, because media types are often wrong. Returns undefined if
 * there are too few bytes.
 */
export function sniffCompression(start: Uint8Array): LayerDescriptor["compression"] | undefined {
  if (start.length < SHORT_MAGIC_BYTES) return undefined;
  const [a = 0, b = 0, c = 0, d = 0] = start;
  if (a === 0x1f && b === 0x8b) return "gzip";
  if (a === 0x28 && b === 0xb5 && c === 0x2f && d === 0xfd) return "zstd";
  // zstd:chunked and pzstd begin with a skippable frame.
  if ((a & 0xf0) === 0x50 && b === 0x2a && c === 0x4d && d === 0x18) return "zstd";
  if (a === 0xfd && b === 0x37 && c === 0x7a && d === 0x58) return "xz";
  const text = String.fromCharCode(...start.subarray(0, MAGIC_BYTES));
  return BZIP2.test(text) ? "bzip2" : "none";
}
