/** Shared by the routes that reach into a guest. */
import { AppError } from "../../../domain/index.ts";
import { freeBuffer } from "../../../system/free-buffer.ts";
import { mayLend } from "../kit/lend-connection.ts";
import { isFlushed, sendParts } from "../kit/bulk-body.ts";
import type { AppContext, RouteDeps } from "../kit/ports.ts";
import { API_HEADERS } from "../kit/response.ts";
import { ownsConnection, writtenResponse } from "../kit/written-body.ts";

export const BYTES = "application/octet-stream";
export const LINES = "application/x-ndjson";
/** A stream of events that has none for this long gets a blank event, for proxies. */
export const ALIVE_MS = 15_000;
export const guestRoute = { inside: "guest", queue: "sandbox" } as const;

export function requireGuests(deps: RouteDeps) {
  if (deps.guests === undefined) throw new AppError("driver_unsupported");
  return deps.guests;
}

/** Also calls back if the client has disconnected already. */
export function onResponseEnd(c: AppContext, listener: () => void): void {
  if (c.req.raw.signal.aborted) listener();
  else c.env.outgoing?.once("close", listener);
}

/** After the head of the response, an error can only be shown by closing the connection. */
export function toResponseBody(
  c: AppContext,
  parts: AsyncGenerator<Uint8Array, void>,
  onEnd?: () => void,
) {
  let last: Uint8Array | undefined;
  return new ReadableStream<Uint8Array>(
    {
      async pull(controller) {
        // Once the head is sent, the server writes each part before it asks for the next.
        const outgoing = c.env?.outgoing;
        if (last !== undefined && outgoing !== undefined && isFlushed(outgoing)) freeBuffer(last);
        try {
          const next = await parts.next();
          if (next.done !== true) return controller.enqueue((last = next.value));
          controller.close();
        } catch (error) {
          controller.error(error);
          c.env.outgoing?.destroy();
        }
        onEnd?.();
      },
      async cancel() {
        await parts.return().finally(onEnd);
      },
    },
    { highWaterMark: 0 },
  );
}

/** Responds with the bytes of a guest, which its worker writes where that is possible. */
export function partsResponse(
  c: AppContext,
  headers: Readonly<Record<string, string>>,
  parts: AsyncGenerator<Uint8Array, void>,
  onEnd?: () => void,
): Response {
  const outgoing = c.env?.outgoing;
  if (outgoing !== undefined && ownsConnection(c) && mayLend(outgoing))
    return writtenResponse(c, headers, () => void sendParts(parts, outgoing).finally(onEnd));
  return new Response(toResponseBody(c, parts, onEnd), { headers: { ...API_HEADERS, ...headers } });
}
