/**
 * Cuts layers into pieces, in memory that is used again: a new buffer for each piece costs page
 * faults and garbage collections.
 *
 * The sizes here are part of the format. An extent holds at most 128 MiB and ends where a piece
 * ends, so other sizes give other bytes for images with larger files.
 */

/** Size of the pieces of a blob. */
export const BLOB_PIECE_BYTES = 256 * 1024;
/** Inflated data is cut at multiples of this size, and where a piece of the blob ends. */
export const CONTENT_PIECE_BYTES = 1024 * 1024;

/** Lends the memory for the next piece, which is valid until the one after it is requested. */
export type Lend = (bytes: number) => Promise<Buffer>;

/** Lends the same memory each time. */
export function ownMemory(): Lend {
  const memory = Buffer.allocUnsafe(CONTENT_PIECE_BYTES);
  return async (bytes) => memory.subarray(0, bytes);
}

/** Copies with `fill`, because `set` and `copy` go through shared memory byte by byte. */
export function copyInto(target: Buffer, at: number, bytes: Uint8Array): void {
  if (bytes.length > 0) target.fill(bytes, at, at + bytes.length);
}

/** Yields pieces of `BLOB_PIECE_BYTES`, however the source has cut its data. */
export async function* evenPieces(
  source: AsyncIterable<Uint8Array>,
  lend: Lend,
): AsyncGenerator<Buffer> {
  let piece: Buffer | undefined;
  let filled = 0;
  for await (const bytes of source) {
    for (let at = 0; at < bytes.length;) {
      piece ??= await lend(BLOB_PIECE_BYTES);
      const part = bytes.subarray(at, at + BLOB_PIECE_BYTES - filled);
      copyInto(piece, filled, part);
      filled += part.length;
      at += part.length;
      if (filled < BLOB_PIECE_BYTES) continue;
      yield piece;
      piece = undefined;
      filled = 0;
    }
  }
  if (piece !== undefined) yield piece.subarray(0, filled);
}

/** Yields copies, for readers that keep a piece while they request the next one. */
export async function* copies(source: AsyncIterable<Uint8Array>): AsyncGenerator<Buffer> {
  for await (const bytes of source) yield Buffer.from(bytes);
}
