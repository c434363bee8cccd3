/**
 * Frees the buffers of bulk transfers as soon as they are used. V8 counts their bytes towards the
 * heap's limit, so left to the collector, every few megabytes cost a collection of the whole heap.
 */

/** Up to this size, a buffer may still belong to Node.js: to its pool, to zlib or to HTTP/2. */
const SMALL_BYTES = 16_384;

/** Whether these bytes are all of their `ArrayBuffer`, and so keep no other bytes in memory. */
export const isWholeBuffer = (bytes: Uint8Array): boolean =>
  bytes.byteLength === bytes.buffer.byteLength;

/**
 * Frees a large buffer, which is empty afterwards. Leaves parts of other buffers alone. Only for
 * the buffer's sole owner, and only when no write of the buffer is under way.
 */
export function freeBuffer(bytes: Uint8Array): void {
  if (bytes.byteLength <= SMALL_BYTES || !isWholeBuffer(bytes)) return;
  (bytes.buffer as ArrayBuffer).transfer(0);
}
