/** The route that reads and follows a sandbox's log. */
import { z } from "zod";
import {
  LOG_HEADERS,
  type LogEvent,
  type LogPart,
  type LogSegment,
  withTimeLimit,
} from "../../../domain/index.ts";
import type { AppContext, RouteDeps } from "../kit/ports.ts";
import { API_HEADERS } from "../kit/response.ts";
import { type Route, count, flag, param, route } from "../kit/route.ts";
import { ALIVE_MS, LINES, requireGuests } from "./guest-routes.ts";
import { LogReader } from "./log-reader.ts";

const logQuery = z.strictObject({
  follow: flag.optional().describe("also streams later output"),
  tail: count(0, 1_000_000_000).optional().describe("begins with this many last lines"),
  from: count(0, Number.MAX_SAFE_INTEGER)
    .optional()
    .describe("skips stored bytes before this position"),
  since_ms: count(0, Number.MAX_SAFE_INTEGER)
    .optional()
    .describe("skips output before this Unix time"),
  kernel: flag.optional().describe("false leaves out the kernel's messages"),
  events: flag
    .optional()
    .describe("returns one event per line, with the source and time of the bytes"),
});
type LogQuery = z.output<typeof logQuery>;

function toEventLine({ source, atMs, position, bytes }: LogSegment): string {
  const event: LogEvent = {
    source,
    at: new Date(atMs).toISOString(),
    position,
    bytes: Buffer.from(bytes).toString("base64"),
  };
  return `${JSON.stringify(event)}\n`;
}

function abortUnlessRunning({ services }: RouteDeps, id: string, stop: AbortController): void {
  const [sandbox] = services.sandboxes.listLocal(id);
  if (sandbox?.status !== "RUNNING") return stop.abort();
  const unsubscribe = services.events.subscribe(({ type, subject, data }) => {
    if (type === "sandbox" && subject === id && data["status"] !== "RUNNING") stop.abort();
  });
  stop.signal.addEventListener("abort", unsubscribe, { once: true });
}

/** Reads the next chunk only when the client has taken the last one. */
function toStream(chunks: AsyncGenerator<Uint8Array, void>, onEnd: () => void) {
  let isOpen = true;
  return new ReadableStream<Uint8Array>({
    async pull(controller) {
      for (;;) {
        const { done, value } = await chunks.next().catch((error: unknown) => {
          onEnd();
          throw error;
        });
        if (!isOpen) return;
        if (done === true) break;
        if (value.length > 0) return controller.enqueue(value);
      }
      onEnd();
      controller.close();
    },
    cancel() {
      isOpen = false;
      onEnd();
    },
  });
}

/** A followed log ends when the sandbox no longer runs here, or when the reader disconnects. */
async function openLog(deps: RouteDeps, c: AppContext, query: LogQuery) {
  const { follow = false, events = false, kernel = true, tail, from = 0, since_ms = 0 } = query;
  const { clock, services, streams } = deps;
  const guests = requireGuests(deps);
  const { sandbox_id: id, created_at } = services.sandboxes.get(param(c), { all: true });
  const reader = new LogReader({
    clock,
    readPage: (page) => guests.log(id, { page }),
    defaultMs: Date.parse(created_at),
    withKernel: kernel,
    // The positions of events show a gap.
    notesGaps: !events,
  });
  const blank = Buffer.from(events ? "{}\n" : "");
  const encode = (segments: readonly LogSegment[]): Uint8Array => {
    const wanted = segments.filter(({ atMs }) => atMs >= since_ms);
    return events
      ? Buffer.from(wanted.map(toEventLine).join(""))
      : Buffer.concat(wanted.map(({ bytes }) => bytes));
  };

  const stop = new AbortController();
  const signal = follow ? AbortSignal.any([stop.signal, streams.closing]) : stop.signal;
  let wake = (): void => undefined;
  const onPart = (part: LogPart): void => {
    reader.add(part);
    wake();
  };
  const last = await guests.log(id, follow ? { onPart, signal } : {});
  signal.addEventListener("abort", () => wake(), { once: true });
  if (follow) abortUnlessRunning(deps, id, stop);
  else stop.abort();

  const findStart = async () => {
    const first = tail === undefined ? 0 : await reader.findLastLines(last, tail);
    return reader.findStart(last, Math.max(from, first), since_ms);
  };
  const { start, droppedBytes } = await findStart().catch((error: unknown) => {
    stop.abort();
    throw error;
  });

  async function* readChunks() {
    for await (const segments of reader.readStored(last, start)) yield encode(segments);
    yield blank;
    while (reader.hasNew || !signal.aborted) {
      if (!reader.hasNew) {
        const woken = new Promise<void>((resolve) => (wake = resolve));
        await withTimeLimit(woken, { clock, ms: ALIVE_MS });
        if (!reader.hasNew && !signal.aborted) yield blank;
      }
      for await (const segments of reader.readNew()) {
        const chunk = encode(segments);
        // Output that the query skips must not silence the stream.
        yield chunk.length > 0 ? chunk : blank;
      }
    }
  }
  const headers = {
    ...API_HEADERS,
    "content-type": events ? LINES : "text/plain; charset=utf-8",
    [LOG_HEADERS.start]: String(start),
    ...(droppedBytes > 0 && { [LOG_HEADERS.droppedBytes]: String(droppedBytes) }),
  };
  const body = toStream(readChunks(), () => stop.abort());
  return new Response(body, { headers });
}

const log = route(
  {
    method: "get",
    path: "/v1/sandboxes/{id}/log",
    role: "use",
    target: "sandbox",
    ownership: "sandbox",
    inside: "log",
    queue: "sandbox",
    summary: "What a sandbox's command has written, and messages of its kernel",
    tag: "sandboxes",
    query: logQuery,
    responses: {
      200: {
        description:
          "the stored output. An event has `source` (stdout, stderr or kernel), `at`, " +
          "`position` and `bytes` in base64. The first empty event marks the end of what was " +
          "written before the request",
        contentType: "text/plain",
        orTypes: [LINES],
        headers: {
          [LOG_HEADERS.start]: "the position at which the response begins",
          [LOG_HEADERS.droppedBytes]:
            "present if the beginning of the wanted output is no longer kept: its bytes",
        },
      },
    },
  },
  (deps, c, { query }) => openLog(deps, c, query),
);

export const logRoutes: readonly Route[] = [log];
