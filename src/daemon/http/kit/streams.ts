/**
 * Manages server-sent events: limits each caller's streams, sends a comment every 15 s so that
 * proxies keep the connection and dead sockets are noticed, and ends all streams when the server
 * stops. A reader that is too slow is disconnected. It returns with Last-Event-ID and misses
 * nothing that the node still keeps.
 */
import type { Writable } from "node:stream";
import { AppError, LIMITS, callerKey, type Clock } from "../../../domain/index.ts";
import type { EventFrame, EventSink, EventStreams } from "./ports.ts";
import { writtenResponse } from "./written-body.ts";

const PING_MS = 15_000;
/** Number of frames that may wait for a reader's socket before it is disconnected. */
const MAX_WAITING = 2_048;

/** Encodes one event. JSON contains no raw line breaks. */
export function encodeFrame(frame: EventFrame): string {
  const id = frame.id === undefined ? "" : `id: ${frame.id.replaceAll(/[\r\n\0]/g, "")}\n`;
  return `${id}event: ${frame.event}\ndata: ${JSON.stringify(frame.data)}\n\n`;
}

const STREAM_HEADERS: Readonly<Record<string, string>> = {
  "content-type": "text/event-stream",
  "cache-control": "no-store, no-transform",
  "x-accel-buffering": "no",
};

export function createEventStreams(options: { clock: Clock; limit?: number }): EventStreams {
  const limit = options.limit ?? LIMITS.eventStreams;
  /** The function that ends each open stream, with the stream's caller. */
  const closers = new Map<() => void, string>();
  const stop = new AbortController();

  const run = (body: Writable, caller: string, start: (sink: EventSink) => () => void): void => {
    if (body.destroyed || stop.signal.aborted) return void body.end();
    let open = true;
    let waiting = 0;
    let ping: { cancel(): void } | undefined;
    let leave: () => void = () => undefined;
    const end = (): void => {
      if (!open) return;
      open = false;
      ping?.cancel();
      leave();
      closers.delete(end);
      body.end();
    };
    const write = (text: string): void => {
      if (!open) return;
      if (waiting >= MAX_WAITING) return end();
      if (!body.write(text)) waiting++;
    };
    const beat = (): void => {
      write(": ping\n\n");
      if (open) ping = options.clock.after(PING_MS, beat);
    };
    body.on("close", end).on("drain", () => (waiting = 0));
    closers.set(end, caller);
    ping = options.clock.after(PING_MS, beat);
    write("retry: 1000\n\n");
    leave = start({ send: (frame) => write(encodeFrame(frame)), end });
    if (!open) leave();
  };

  return {
    closing: stop.signal,
    size: () => closers.size,
    open(c, start) {
      if (stop.signal.aborted) throw new AppError("daemon_draining");
      const caller = callerKey(c.get("caller"));
      if ([...closers.values()].filter((closer) => closer === caller).length >= limit) {
        const message = `${c.get("actor")} has ${limit} event streams open already`;
        throw new AppError("too_many_requests", message, { meta: { limit } });
      }
      // A HEAD request only checks that the stream exists, so it must not count as one.
      if (c.req.method === "HEAD") return new Response(null, { headers: STREAM_HEADERS });
      return writtenResponse(c, STREAM_HEADERS, (body) => run(body, caller, start));
    },
    closeAll() {
      stop.abort(new AppError("daemon_draining"));
      for (const close of [...closers.keys()]) close();
    },
  };
}
