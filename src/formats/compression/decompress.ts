/**
 * Decompresses layers and image archives as a stream. gzip runs in zlib's thread pool, in parallel
 * with reading the previous piece. zstd uses the reference decoder in WebAssembly on the calling
 * thread (`zstd-wasm.ts` says why). Programs of the host decode xz and bzip2.
 */
import { pipeline, type Transform } from "node:stream";
import { setImmediate as nextTurn } from "node:timers/promises";
import zlib from "node:zlib";
import { MAGIC_BYTES, sniffCompression } from "./compression.ts";
import { imageError } from "../image-error.ts";
import { CONTENT_PIECE_BYTES } from "./pieces.ts";

/** Number of pieces that may wait for the reader. */
const PIECES_AHEAD = 4;
const INPUT_BYTES = 1024 * 1024;

type Source = AsyncIterable<Uint8Array>;

export interface DecompressOptions {
  /**
   * Accepts bytes after gzip data, such as the zeros that tapes and some copies of files end with.
   */
  readonly ignoresTail?: boolean;
}

/**
 * Detects the compression from the data, because media types are often wrong. Data of any other
 * kind is passed on as it is.
 * @throws AppError image_refused (bad_*, truncated_*, compressed_trailing_data, decoder_missing);
 * errors of the source unchanged
 */
export async function* decompress(
  source: Source,
  options: DecompressOptions = {},
): AsyncGenerator<Buffer> {
  const { head, rest } = await peek(source);
  const found = sniffCompression(head);
  if (found === "gzip") yield* gunzip(rest, options.ignoresTail === true);
  else if (found === "zstd") yield* (await import("./zstd-wasm.ts")).decodeZstd(rest);
  else if (found === "xz" || found === "bzip2") {
    yield* (await import("./host-decoder.ts")).decodeOnHost(found, rest);
  } else yield* plain(rest);
}

/**
 * Reads until the compression is known. `rest` yields all data, including the part that was read.
 */
export async function peek(source: Source): Promise<{ head: Buffer; rest: Source }> {
  const iterator = source[Symbol.asyncIterator]();
  let head: Buffer = Buffer.alloc(0);
  while (head.length < MAGIC_BYTES) {
    const next = await iterator.next();
    if (next.done === true) break;
    head = Buffer.concat([head, next.value]);
  }
  async function* all(): AsyncGenerator<Uint8Array> {
    try {
      if (head.length > 0) yield head;
      for (;;) {
        const next = await iterator.next();
        if (next.done === true) return;
        yield next.value;
      }
    } finally {
      await iterator.return?.();
    }
  }
  return { head, rest: all() };
}

export const asBuffer = (bytes: Uint8Array): Buffer =>
  Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);

async function* plain(source: Source): AsyncGenerator<Buffer> {
  for await (const bytes of source) yield asBuffer(bytes);
}

/**
 * With input waiting in the stream, the next piece begins without another turn of the event loop.
 */
const STREAM_OPTIONS = { chunkSize: CONTENT_PIECE_BYTES, writableHighWaterMark: INPUT_BYTES };

async function* gunzip(source: Source, ignoresTail: boolean): AsyncGenerator<Buffer> {
  const stream = zlib.createGunzip(STREAM_OPTIONS);
  let compressed = 0;
  async function* counted(): AsyncGenerator<Uint8Array> {
    for await (const bytes of source) {
      compressed += bytes.length;
      yield bytes;
    }
  }
  const fed = new Promise<void>((resolve) => {
    // The iteration below throws the error as well.
    pipeline(counted(), stream, () => {
      resolve();
    });
  });
  try {
    yield* onePieceATurn(stream);
  } catch (error) {
    throw gunzipError(error);
  } finally {
    stream.destroy();
    await fed;
  }
  if (stream.bytesWritten < compressed && !ignoresTail)
    throw imageError("compressed_trailing_data", "other bytes follow the gzip data");
}

/**
 * Yields one piece per turn of the event loop. zlib begins the next piece in that turn, right after
 * delivering the last one. This keeps a pool thread and this thread busy. The stream's own iterator
 * would join and copy several pieces while the pool waits.
 */
async function* onePieceATurn(stream: Transform): AsyncGenerator<Buffer> {
  const queue: Buffer[] = [];
  // The assertion keeps the compiler from narrowing a variable that listeners change.
  let state = "open" as "open" | "ended" | { readonly error: unknown };
  let wake: () => void = () => undefined;
  stream.on("data", (piece: Buffer) => {
    queue.push(piece);
    if (queue.length >= PIECES_AHEAD) stream.pause();
    wake();
  });
  stream.on("end", () => {
    state = "ended";
    wake();
  });
  stream.on("error", (error) => {
    state = { error };
    wake();
  });
  for (;;) {
    const piece = queue.shift();
    if (piece !== undefined) {
      if (stream.isPaused()) stream.resume();
      yield piece;
      if (queue.length > 0) await nextTurn();
    } else if (state === "ended") return;
    else if (typeof state === "object") throw state.error;
    else {
      await new Promise<void>((resolve) => {
        wake = resolve;
      });
    }
  }
}

/** Converts an error of zlib to `image_refused`. Other errors stay as they are. */
function gunzipError(error: unknown): unknown {
  const code = error instanceof Error ? (error as NodeJS.ErrnoException).code : undefined;
  if (code?.startsWith("Z_") !== true) return error;
  return code === "Z_BUF_ERROR"
    ? imageError("truncated_gzip", "the gzip data ends too early", {}, error)
    : imageError("bad_gzip", "the gzip data is damaged", {}, error);
}
