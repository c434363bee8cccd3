/** Lets a parser read a stream of frames in the sizes that it needs. */
import { PassThrough, Readable, type Duplex } from "node:stream";
import { joinStreams } from "../../system/join-streams.ts";

export class FrameReader {
  readonly #source: Readable;
  readonly #chunks: AsyncIterator<Buffer, undefined>;
  #rest: Buffer = Buffer.alloc(0);

  constructor(source: Readable) {
    this.#source = source;
    this.#chunks = source[Symbol.asyncIterator]();
  }

  /** Whether all that has arrived is read. */
  get isDrained(): boolean {
    return this.#rest.length + this.#source.readableLength === 0;
  }

  /** Waits for more bytes. False at the end of the stream. */
  async hasMore(): Promise<boolean> {
    if (this.#rest.length === 0) this.#rest = (await this.#chunks.next()).value ?? this.#rest;
    return this.#rest.length > 0;
  }

  /** Yields that many bytes as they arrive. @throws Error if the stream ends before */
  async *stream(length: number): AsyncGenerator<Buffer> {
    for (let left = length; left > 0;) {
      if (!(await this.hasMore())) throw new Error("the response has ended inside a message");
      const part = this.#rest.subarray(0, left);
      this.#rest = this.#rest.subarray(part.length);
      left -= part.length;
      yield part;
    }
  }

  /** @throws Error as `stream` */
  async read(length: number): Promise<Buffer> {
    const bytes = Buffer.alloc(length);
    let at = 0;
    for await (const part of this.stream(length)) at += part.copy(bytes, at);
    return bytes;
  }
}

/** Makes a stream whose output is what `convert` yields. */
export function convertFrames(convert: (reader: FrameReader) => AsyncIterable<Buffer>): Duplex {
  const writable = new PassThrough();
  const readable = Readable.from(convert(new FrameReader(writable)), { objectMode: false });
  return joinStreams({ writable, readable });
}
