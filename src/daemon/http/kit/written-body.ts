/**
 * Responses whose body a handler writes while it arises. Where possible it writes to the connection
 * itself: a web stream between them costs more than a short command's other work.
 */
import { PassThrough, type Writable } from "node:stream";
import type { AppContext } from "./ports.ts";
import { API_HEADERS } from "./response.ts";

/** Must end the body, or stop when that is destroyed, which it may be already. */
type WriteBody = (body: Writable) => void;

type Fields = Readonly<Record<string, string>>;

const WRITERS = new WeakMap<Response, { readonly headers: Fields; readonly write: WriteBody }>();

/** The page and the Idempotency-Key's store read the body, and HEAD has none. */
export const ownsConnection = (c: AppContext): boolean =>
  c.env?.incoming?.httpVersionMajor === 1 &&
  c.req.method !== "HEAD" &&
  c.req.header("idempotency-key") === undefined;

function toWebStream(write: WriteBody): ReadableStream<Uint8Array> {
  const body = new PassThrough();
  const chunks = body[Symbol.asyncIterator]() as AsyncIterator<Buffer, void>;
  write(body);
  return new ReadableStream<Uint8Array>(
    {
      async pull(controller) {
        const next = await chunks.next();
        if (next.done === true) controller.close();
        else controller.enqueue(next.value);
      },
      cancel: () => void body.destroy(),
    },
    { highWaterMark: 0 },
  );
}

/** Creates a response with the status 200, the API's headers and those given. */
export function writtenResponse(c: AppContext, headers: Fields, write: WriteBody): Response {
  if (!ownsConnection(c))
    return new Response(toWebStream(write), { headers: { ...API_HEADERS, ...headers } });
  const response = new Response(null);
  WRITERS.set(response, { headers, write });
  return response;
}

/**
 * Sends the head and starts the body, if the response has waited for the connection.
 * @returns false for any other response
 */
export function startBody(c: AppContext): boolean {
  const writer = WRITERS.get(c.res);
  const outgoing = c.env?.outgoing;
  if (writer === undefined || outgoing === undefined) return false;
  outgoing.writeHead(200, {
    "x-request-id": c.get("requestId"),
    ...API_HEADERS,
    ...writer.headers,
  });
  writer.write(outgoing);
  return true;
}
