/**
 * Carries FUSE messages between a guest and the bodies of a request. A guest's program waits for
 * each round trip, so the messages bypass the iterators and web streams of other bodies.
 */
import type { GuestMessages } from "../../../domain/index.ts";
import { createMessageSplitter } from "../../../system/frame-splitter.ts";
import { freeBuffer } from "../../../system/free-buffer.ts";
import type { AppContext } from "../kit/ports.ts";
import { API_HEADERS } from "../kit/response.ts";
import { BYTES, onResponseEnd } from "./guest-routes.ts";

const RESPONSE_BYTES = { min: 16, max: 65_536 };
/** Twice of what an agent has under way. */
const MAX_QUEUED_BYTES = 8 * 1_048_576;

function passResponses(c: AppContext, link: GuestMessages): void {
  const { incoming, outgoing } = c.env;
  const reader = createMessageSplitter(RESPONSE_BYTES);
  incoming?.once("end", () => link.close());
  incoming?.on("data", (bytes: Buffer) => {
    try {
      for (const response of reader.read(bytes)) link.send(response);
    } catch {
      outgoing?.destroy();
    }
    freeBuffer(bytes);
    if (link.backlog() >= MAX_QUEUED_BYTES) link.close();
    else if (link.backlog() > RESPONSE_BYTES.max) {
      incoming.pause();
      void link.drained().then(() => incoming.resume());
    }
  });
  incoming?.resume();
}

export function relayFolder(
  c: AppContext,
  attach: (onRequest: (request: Uint8Array) => void) => GuestMessages,
): Response {
  const { outgoing } = c.env;
  /** Takes the requests that arrive before the response's head is sent. */
  let early: ReadableStreamDefaultController<Uint8Array> | undefined;
  const body = new ReadableStream<Uint8Array>(
    { start: (controller) => void (early = controller), cancel: () => (early = undefined) },
    { highWaterMark: 0, size: ({ length }) => length },
  );
  let batch: Buffer[] = [];
  const flush = (): void => {
    const [bytes, queued] = [Buffer.concat(batch), -(early?.desiredSize ?? 0)];
    batch = [];
    if (early === undefined || queued + (outgoing?.writableLength ?? 0) > MAX_QUEUED_BYTES)
      link.close();
    else if (outgoing?.headersSent === true && queued === 0) outgoing.write(bytes);
    else early.enqueue(bytes);
  };
  const link = attach((request) => {
    if (batch.push(Buffer.from(request)) === 1) process.nextTick(flush);
  });
  void link.closed.then(() => {
    early?.close();
    early = undefined;
  });
  onResponseEnd(c, () => link.close());
  passResponses(c, link);
  const headers = { ...API_HEADERS, "content-type": BYTES, "x-accel-buffering": "no" };
  return new Response(body, { headers });
}
