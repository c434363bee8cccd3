/** Decompresses what a server has compressed, as fast as its reader takes the result. */
import { Transform, type TransformCallback, finished } from "node:stream";
import { createBrotliDecompress, createGunzip, createInflate, createInflateRaw } from "node:zlib";

const OPTIONS = { chunkSize: 65_536 };
const DEFLATE_METHOD = 8;

/** Each gets the first byte, because some servers send `deflate` without zlib's header. */
const CODINGS = new Map<string, (first: number) => Transform>([
  ["gzip", () => createGunzip(OPTIONS)],
  ["x-gzip", () => createGunzip(OPTIONS)],
  ["br", () => createBrotliDecompress(OPTIONS)],
  [
    "deflate",
    (first) => ((first & 0x0f) === DEFLATE_METHOD ? createInflate : createInflateRaw)(OPTIONS),
  ],
]);

/** @throws Error for a coding that the proxy cannot decode */
export function requireCoding(coding: string): (first: number) => Transform {
  const create = CODINGS.get(coding);
  if (create !== undefined) return create;
  throw new Error(
    `the server has sent the encoding ${coding} unasked, and the proxy reads only gzip, deflate and br`,
  );
}

export class Decoder extends Transform {
  /** The size of the last compressed chunk. */
  lastChunkBytes = 0;
  readonly #coding: string;
  readonly #create: (first: number) => Transform;
  /** Absent until the first byte, so that an empty body is no error. */
  #zlib: Transform | undefined;

  /** @throws Error as `requireCoding` */
  constructor(coding: string) {
    super();
    this.#coding = coding;
    this.#create = requireCoding(coding);
  }

  /** Whether more output may come without more input. */
  get isBusy(): boolean {
    return this.writableLength + this.readableLength + (this.#zlib?.readableLength ?? 0) > 0;
  }

  override _transform(chunk: Buffer, _encoding: string, done: TransformCallback): void {
    const [first] = chunk;
    if (first === undefined) return done();
    this.lastChunkBytes = chunk.length;
    this.#zlib ??= this.#open(first);
    this.#zlib.write(chunk, (error) => error ?? done());
  }

  override _read(size: number): void {
    this.#zlib?.resume();
    super._read(size);
  }

  override _flush(done: TransformCallback): void {
    if (this.#zlib === undefined) done();
    else finished(this.#zlib.end(), (error) => error ?? done());
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this.#zlib?.destroy();
    done(error);
  }

  #open(first: number): Transform {
    const zlib = this.#create(first);
    return zlib
      .on("data", (bytes: Buffer) => this.push(bytes) || zlib.pause())
      .on("error", ({ message }) =>
        this.destroy(new Error(`the response is not valid ${this.#coding}: ${message}`)),
      );
  }
}
