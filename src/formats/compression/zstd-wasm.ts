/**
 * Decodes zstd as a stream. It calls the decoder's functions itself, because the generator of
 * `zstddec` never frees the memory of a stream that is damaged or not read to its end.
 *
 * The decoder of node:zlib cannot take its place. It cuts its output at other places, which changes
 * the digest of an image with large files (see `pieces.ts`). It also accepts garbage after a frame,
 * and data that ends within the next frame's magic number.
 */
import { loadZstd, type ZstdFunctions } from "./zstd-library.ts";
import { imageError } from "../image-error.ts";

/** Size of the input pieces, each of which is copied into the decoder's memory. */
const INPUT_BYTES = 256 * 1024;
/** Size of zstd's largest block. */
const OUTPUT_BYTES = 128 * 1024;
/** Size of `ZSTD_inBuffer` and of `ZSTD_outBuffer`: pointer, size and position. */
const CURSOR_BYTES = 12;

/** @throws AppError image_refused (bad_zstd, truncated_zstd) */
export async function* decodeZstd(source: AsyncIterable<Uint8Array>): AsyncGenerator<Buffer> {
  const { functions: zstd } = await loadZstd();
  const context = zstd.ZSTD_createDCtx();
  const area = zstd.malloc(2 * CURSOR_BYTES + INPUT_BYTES + OUTPUT_BYTES);
  try {
    if (context === 0 || area === 0) throw new Error("the zstd decoder has no memory left");
    let isWhole = true;
    for await (const bytes of source) {
      for (let at = 0; at < bytes.length; at += INPUT_BYTES) {
        isWhole = yield* decodePiece(zstd, context, area, bytes.subarray(at, at + INPUT_BYTES));
      }
    }
    if (!isWhole) throw imageError("truncated_zstd", "the zstd data ends too early");
  } finally {
    zstd.free(area);
    zstd.ZSTD_freeDCtx(context);
  }
}

/** Reports whether a frame ends with the piece. zstd takes its last byte after all its output. */
function* decodePiece(
  zstd: ZstdFunctions,
  context: number,
  area: number,
  piece: Uint8Array,
): Generator<Buffer, boolean> {
  const input = area + 2 * CURSOR_BYTES;
  const output = input + INPUT_BYTES;
  // Views become invalid whenever the memory grows.
  const cursors = () => new Uint32Array(zstd.memory.buffer, area, 6);
  new Uint8Array(zstd.memory.buffer).set(piece, input);
  cursors().set([input, piece.length, 0]);
  for (;;) {
    cursors().set([output, OUTPUT_BYTES, 0], 3);
    const result = zstd.ZSTD_decompressStream(context, area + CURSOR_BYTES, area);
    if (result < 0) throw imageError("bad_zstd", "the zstd data is damaged");
    const [, , taken, , , written = 0] = cursors();
    if (written > 0) yield Buffer.from(zstd.memory.buffer.slice(output, output + written));
    if (taken === piece.length) return result === 0;
  }
}
