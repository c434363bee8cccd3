/**
 * Inflates gzip on the calling thread into lent memory, which takes a quarter less processor time
 * than zlib's stream. Node.js has no public call for that, so this drives the stream's engine as
 * `gunzipSync` does. Versions that it was not tested with use the stream.
 */
import zlib from "node:zlib";
import { gunzipError, trailingData } from "./decompress.ts";
import { CONTENT_PIECE_BYTES, type Lend } from "./pieces.ts";

/**
 * Raise it when test/unit/formats passes with a newer version. A wrong call ends the process.
 */
const NEWEST_TESTED_NODE = 26;

export const canInflateInPlace = (): boolean =>
  Number.parseInt(process.versions.node) <= NEWEST_TESTED_NODE;

type Range = [bytes: Uint8Array, start: number, length: number];

interface Engine extends zlib.Gunzip {
  readonly _handle: { writeSync(...call: [flush: number, ...Range, ...Range]): void };
  /** Bytes of output and of input that the last call has left. */
  readonly _writeState: Uint32Array;
}

/**
 * Yields the same pieces as `decompress`.
 * @throws AppError image_refused (bad_gzip, truncated_gzip, compressed_trailing_data)
 */
export async function* inflateInPlace(
  source: AsyncIterable<Uint8Array>,
  lend: Lend,
): AsyncGenerator<Buffer> {
  const engine = zlib.createGunzip() as Engine;
  // `errored` has the error before the event.
  engine.on("error", () => undefined);
  let total = 0;
  async function* inflate(input: Uint8Array, flush: number): AsyncGenerator<Buffer> {
    let unread = input.length;
    for (let unused = 0; unused === 0;) {
      const output = await lend(CONTENT_PIECE_BYTES - (total % CONTENT_PIECE_BYTES));
      const at = input.length - unread;
      engine._handle.writeSync(flush, input, at, unread, output, 0, output.length);
      if (engine.errored !== null) throw gunzipError(engine.errored);
      [unused = 0, unread = 0] = engine._writeState;
      total += output.length - unused;
      if (unused < output.length) yield output.subarray(0, output.length - unused);
    }
    if (unread > 0) throw trailingData();
  }
  try {
    for await (const bytes of source) yield* inflate(bytes, zlib.constants.Z_NO_FLUSH);
    yield* inflate(Buffer.alloc(0), zlib.constants.Z_FINISH);
  } finally {
    engine.destroy();
  }
}
