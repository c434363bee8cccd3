/**
 * Manages server-sent events: limits each caller's streams, sends a comment every 15 s so that
 * proxies keep the connection and dead sockets are noticed, and ends all streams when the server
 * stops. A reader that is too slow is disconnected. It returns with Last-Event-ID and misses
 * nothing that the node still keeps.
 */
import { AppError, LIMITS, callerKey, type Clock } from "../../../domain/index.ts";
import type { EventFrame, EventSink, EventStreams } from "./ports.ts";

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

  const body = (
    caller: string,
    start: (sink: EventSink) => () => void,
  ): ReadableStream<Uint8Array> => {
    let finish: () => void = () => undefined;
    return new ReadableStream<Uint8Array>(
      {
        start(controller) {
          finish = run(controller, caller, start);
        },
        cancel: () => finish(),
      },
      { highWaterMark: MAX_WAITING },
    );
  };

  const run = (
    controller: ReadableStreamDefaultController<Uint8Array>,
    caller: string,
    start: (sink: EventSink) => () => void,
  ): (() => void) => {
    const encoder = new TextEncoder();
    let open = true;
    let ping: { cancel(): void } | undefined;
    let leave: () => void = () => undefined;
    const finish = (): void => {
      if (!open) return;
      open = false;
      ping?.cancel();
      leave();
      closers.delete(end);
    };
    const end = (): void => {
      if (!open) return;
      finish();
      controller.close();
    };
    const write = (text: string): void => {
      if (!open) return;
      if ((controller.desiredSize ?? 0) <= 0) return end();
      controller.enqueue(encoder.encode(text));
    };
    const beat = (): void => {
      write(": ping\n\n");
      if (open) ping = options.clock.after(PING_MS, beat);
    };
    closers.set(end, caller);
    ping = options.clock.after(PING_MS, beat);
    write("retry: 1000\n\n");
    leave = start({ send: (frame) => write(encodeFrame(frame)), end });
    if (!open) leave();
    return finish;
  };

  return {
    closing: stop.signal,
    size: () => closers.size,
    open(c, start) {
      if (stop.signal.aborted) throw new AppError("daemon_draining");
      const caller = callerKey(c.get("caller"));
      if ([...closers.values()].filter((one) => one === caller).length >= limit) {
        const message = `${c.get("actor")} has ${limit} event streams open already`;
        throw new AppError("too_many_requests", message, { meta: { limit } });
      }
      // A HEAD request only checks that the stream exists, so it must not count as one.
      if (c.req.method === "HEAD") return new Response(null, { headers: STREAM_HEADERS });
      return new Response(body(caller, start), { headers: { ...STREAM_HEADERS } });
    },
    closeAll() {
      stop.abort(new AppError("daemon_draining"));
      for (const close of [...closers.keys()]) close();
    },
  };
}
