/** The chunked body of HTTP/1.1, for a thread that has a connection without Node.js's parser. */
import { AppError } from "../domain/core.ts";

const CRLF = Buffer.from("\r\n");
const LINE_FEED = 10;
const MAX_LINE_BYTES = 1_024;
/** A size may have extensions. */
const SIZE_LINE = /^([0-9a-f]{1,12})(?:[ \t]*;.*)?\r\n$/i;

/** @param parts not all empty, because an empty chunk ends the body */
export function toChunk(parts: readonly Buffer[]): Buffer[] {
  const length = parts.reduce((sum, part) => sum + part.length, 0);
  return [Buffer.from(`${length.toString(16)}\r\n`), ...parts, CRLF];
}

export class ChunkedReader {
  /** Trailers are not read. */
  isEnded = false;
  #line = "";
  /** Bytes of the present chunk. */
  #left = 0;
  #awaitsChunkEnd = false;

  /**
   * Yields the content in this piece of the body, as views of the piece.
   * @throws AppError invalid_request
   */
  *read(piece: Buffer): Generator<Buffer> {
    for (let at = 0; at < piece.length && !this.isEnded;) {
      const from = at;
      if (this.#left > 0) {
        at = Math.min(piece.length, from + this.#left);
        this.#left -= at - from;
        yield piece.subarray(from, at);
      } else {
        at = piece.indexOf(LINE_FEED, from) + 1 || piece.length;
        this.#addToLine(piece.toString("latin1", from, at));
      }
    }
  }

  #addToLine(text: string): void {
    const line = (this.#line += text);
    if (!line.endsWith("\n") && line.length <= MAX_LINE_BYTES) return;
    this.#line = "";
    const size = SIZE_LINE.exec(line)?.[1];
    if (this.#awaitsChunkEnd ? line !== "\r\n" : size === undefined)
      throw new AppError("invalid_request", "a chunk of the request's body is malformed");
    this.#awaitsChunkEnd = size !== undefined;
    if (size === undefined) return;
    this.#left = parseInt(size, 16);
    this.isEnded = this.#left === 0;
  }
}
