/** Joins both bodies of a request to a guest's folder. Where possible, the guest's worker does that. */
import type { IncomingMessage, ServerResponse } from "node:http";
import type { GuestLinks } from "../../../domain/index.ts";
import { freeBuffer } from "../../../system/free-buffer.ts";
import { type AttachFolder, MessageRelay } from "../../../system/message-relay.ts";
import { lendConnection, mayLend } from "../kit/lend-connection.ts";
import type { AppContext } from "../kit/ports.ts";
import { API_HEADERS } from "../kit/response.ts";
import { ownsConnection, writtenResponse } from "../kit/written-body.ts";
import { BYTES, onResponseEnd } from "./guest-routes.ts";

const HEADERS = { "content-type": BYTES, "x-accel-buffering": "no" };

function relayHere(c: AppContext, attach: AttachFolder): Response {
  const { incoming, outgoing } = c.env;
  /** Takes the requests that arrive before the response's head is sent. */
  let early: ReadableStreamDefaultController<Uint8Array> | undefined;
  const body = new ReadableStream<Uint8Array>(
    { start: (controller) => void (early = controller), cancel: () => (early = undefined) },
    { highWaterMark: 0, size: ({ length }) => length },
  );
  const relay: MessageRelay = new MessageRelay(attach, {
    write(requests) {
      const bytes = Buffer.concat(requests);
      if (early === undefined) relay.link.close();
      else if (outgoing?.headersSent === true && early.desiredSize === 0) outgoing.write(bytes);
      else early.enqueue(bytes);
    },
    queuedBytes: () => (outgoing?.writableLength ?? 0) - (early?.desiredSize ?? 0),
    pause: () => void incoming?.pause(),
    resume: () => void incoming?.resume(),
  });
  const { link } = relay;
  void link.closed.then(() => {
    early?.close();
    early = undefined;
  });
  onResponseEnd(c, () => link.close());
  incoming?.once("end", () => link.close());
  incoming?.on("data", (bytes: Buffer) => {
    try {
      relay.passResponses(bytes);
    } catch {
      outgoing?.destroy();
    }
    freeBuffer(bytes);
  });
  incoming?.resume();
  return new Response(body, { headers: { ...API_HEADERS, ...HEADERS } });
}

/** A worker can only take a body over at its beginning. */
const isUntouched = (request: IncomingMessage): boolean =>
  request.httpVersion === "1.1" &&
  request.headers["transfer-encoding"] === "chunked" &&
  !request.complete &&
  !request.readableDidRead &&
  request.readableFlowing === null &&
  request.readableLength === 0;

async function lend(
  response: ServerResponse,
  relay: (descriptor: number, signal: AbortSignal) => Promise<void>,
): Promise<void> {
  const closed = new AbortController();
  response.once("close", () => closed.abort());
  const isWhole = await lendConnection(response, "", ({ descriptor }) =>
    relay(descriptor, closed.signal),
  ).catch(() => false);
  if (isWhole) response.end();
  else response.destroy();
}

export function relayFolder(
  c: AppContext,
  links: GuestLinks,
  ...[folder, inner]: Parameters<NonNullable<GuestLinks["prepareRelay"]>>
): Response {
  const { incoming, outgoing } = c.env;
  const canLend = incoming && outgoing && ownsConnection(c) && mayLend(outgoing);
  const relay = canLend && isUntouched(incoming) ? links.prepareRelay?.(folder, inner) : undefined;
  if (!canLend || relay === undefined)
    return relayHere(c, (onRequest) => links.attachFolder(folder, inner, onRequest));
  // This thread's parser misses the body, so the connection can carry no further request.
  incoming.socket.pause();
  return writtenResponse(c, { ...HEADERS, connection: "close" }, () => void lend(outgoing, relay));
}
