/** Passes large bodies on, and frees each chunk when it has arrived (see `freeBuffer`). */
import type { IncomingMessage, ServerResponse } from "node:http";
import type { Http2ServerRequest } from "node:http2";
import { Socket } from "node:net";
import { PassThrough, Readable, finished as onFinished } from "node:stream";
import { finished } from "node:stream/promises";
import { AppError } from "../../../domain/index.ts";
import { freeBuffer } from "../../../system/free-buffer.ts";
import { limitLength } from "../../../system/limit-length.ts";
import { isDirect } from "../../../system/threads/lent-connection.ts";
import { lendConnection, mayLend } from "./lend-connection.ts";

/** The connection to another member may still need a buffer after it has confirmed the write. */
const isOnSocket = (response: ServerResponse): boolean => response.socket instanceof Socket;

/** Whether the response no longer needs anything that was written to it. */
export const isFlushed = (response: ServerResponse): boolean =>
  response.headersSent && response.writableLength === 0 && isOnSocket(response);

/**
 * Sends a body whose chunks nobody else uses, and ends the response. After a failure of either
 * side it destroys both, because the head is sent and nothing else can show the error.
 */
export async function sendBody(body: Readable, response: ServerResponse): Promise<void> {
  const mayFree = isOnSocket(response);
  body.on("data", (bytes: Buffer) => {
    const hasRoom = response.write(bytes, (error) => {
      if (mayFree && !error) freeBuffer(bytes);
    });
    if (!hasRoom) body.pause();
  });
  response.on("drain", () => body.resume());
  try {
    await Promise.all([finished(body).then(() => response.end()), finished(response)]);
  } catch {
    body.destroy();
    response.destroy();
  }
}

/**
 * Like `sendBody`, for the bytes of a guest, which its worker writes where that is possible.
 * @param length the response's `Content-Length`, if it has one
 */
export async function sendParts(
  parts: AsyncGenerator<Uint8Array, void>,
  response: ServerResponse,
  length?: number,
): Promise<void> {
  if (isDirect<typeof parts, number | undefined>(parts) && mayLend(response)) {
    const stop = () => void parts.return();
    response.on("close", stop);
    try {
      if (await lendConnection(response, "", (lent) => parts.writeTo(lent, length)))
        return void response.end();
    } catch {
      return void response.destroy();
    }
  }
  const content = length === undefined ? parts : limitLength(parts, length);
  await sendBody(Readable.from(content, { objectMode: false }), response);
}

/** The chunks of a body as they have arrived. Its own iterator and web stream copy them. */
export function splitChunks(body: Readable): Readable {
  const chunks = new PassThrough({ objectMode: true, highWaterMark: 1 });
  onFinished(body, (error) => {
    if (error) chunks.destroy(error);
  });
  return body.pipe(chunks);
}

/** Frees each chunk when the reader asks for the next. */
export async function* freeAfterUse(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  for await (const bytes of chunks) {
    yield bytes;
    freeBuffer(bytes);
  }
}

/**
 * Whether a request's client has left in the middle of the body. The body's streams end without an
 * error if that happened before they were first read, for example while a guest booted.
 */
export function isCutOff(body: Readable): boolean {
  const { httpVersionMajor, complete, aborted } = body as Partial<Http2ServerRequest>;
  return httpVersionMajor === 2 ? aborted === true : body.destroyed && complete === false;
}

/** Passes a body on, and fails at its end unless the client has sent all of it. */
export async function* requireWhole(
  body: AsyncIterable<Uint8Array>,
  request: IncomingMessage | undefined,
): AsyncGenerator<Uint8Array> {
  yield* body;
  if (request !== undefined && isCutOff(request))
    throw new AppError("invalid_request", "the request has ended before its body");
}
