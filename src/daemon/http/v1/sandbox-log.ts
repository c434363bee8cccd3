/** The route that reads and follows a sandbox's log. */
import { z } from "zod";
import {
  type LogEvent,
  type LogPart,
  type LogSegment,
  type SandboxInfo,
  splitLog,
} from "../../../domain/index.ts";
import type { AppContext, RouteDeps } from "../kit/ports.ts";
import { API_HEADERS } from "../kit/response.ts";
import { type Route, count, flag, param, route } from "../kit/route.ts";
import { ALIVE_MS, LINES, requireGuests } from "./guest-routes.ts";

const NEWLINE = 10;
/** Bytes that may wait for a reader. A slower reader misses some. */
const MAX_WAITING_BYTES = 16 * 1_048_576;

const logQuery = z.strictObject({
  follow: flag.optional().describe("streams what comes later, too"),
  tail: count(0, 1_000_000_000).optional().describe("begins with this many last lines"),
  events: flag.optional().describe("gives one event a line, with the source and time of the bytes"),
});
type LogQuery = z.output<typeof logQuery>;

/** Returns the offset of the last lines. An unfinished last line counts as a line. */
function findTail(bytes: Uint8Array, wanted: number | undefined): number {
  if (wanted === undefined) return 0;
  let from = bytes.length;
  for (let left = wanted; left > 0 && from > 0; left--) {
    from = from < 2 ? 0 : bytes.lastIndexOf(NEWLINE, from - 2) + 1;
  }
  return from;
}

/** Encodes the part from that position of the log on. */
function toEventLines(part: LogPart, from: number, { created_at }: SandboxInfo): string {
  const toLine = ({ source, atMs, position, bytes }: LogSegment): string => {
    const skipped = Math.max(0, from - position);
    if (skipped >= bytes.length) return "";
    const event: LogEvent = {
      source,
      at: new Date(atMs).toISOString(),
      position: position + skipped,
      bytes: Buffer.from(bytes.subarray(skipped)).toString("base64"),
    };
    return `${JSON.stringify(event)}\n`;
  };
  return splitLog(part, Date.parse(created_at)).map(toLine).join("");
}

/** A followed log ends when the sandbox no longer runs here, or when the reader disconnects. */
async function openLog(deps: RouteDeps, c: AppContext, { follow, tail, events = false }: LogQuery) {
  const { clock, services, streams } = deps;
  const guests = requireGuests(deps, c);
  const sandbox = services.sandboxes.get(param(c), { all: true });
  const { sandbox_id: id } = sandbox;
  const blank = Buffer.from(events ? "{}\n" : "");
  const encode = (part: LogPart, offset = 0): Uint8Array =>
    events
      ? Buffer.from(toEventLines(part, part.position + offset, sandbox))
      : part.bytes.subarray(offset);
  const encodeFirst = (part: LogPart) =>
    Buffer.concat([encode(part, findTail(part.bytes, tail)), blank]);
  if (follow !== true) return encodeFirst(await guests.log(id, {}));

  const stop = new AbortController();
  const signal = AbortSignal.any([stop.signal, streams.closing]);
  const early: LogPart[] = [];
  let onPart = (part: LogPart): void => void early.push(part);
  const first = await guests.log(id, { onPart: (part) => onPart(part), signal });
  const known = first.position + first.bytes.length;
  let isOpen = true;
  const start = (controller: ReadableStreamDefaultController<Uint8Array>): void => {
    const send = (bytes: Uint8Array): void => {
      if (bytes.length > 0 && (controller.desiredSize ?? 0) > 0) controller.enqueue(bytes);
    };
    onPart = (part) => {
      if (part.position >= known) send(encode(part));
    };
    send(encodeFirst(first));
    for (const part of early) onPart(part);
    const isRunning = services.sandboxes
      .listLocal()
      .some((one) => one.sandbox_id === id && one.status === "RUNNING");
    if (!isRunning) stop.abort();
    if (signal.aborted) return controller.close();
    const keepAlive = (): void => {
      send(blank);
      timer = clock.after(ALIVE_MS, keepAlive);
    };
    let timer = clock.after(ALIVE_MS, keepAlive);
    const unsubscribe = services.events.subscribe(({ type, subject, data }) => {
      if (type === "sandbox" && subject === id && data["status"] !== "RUNNING") stop.abort();
    });
    signal.addEventListener(
      "abort",
      () => {
        timer.cancel();
        unsubscribe();
        if (isOpen) controller.close();
      },
      { once: true },
    );
  };
  const cancel = (): void => {
    isOpen = false;
    stop.abort();
  };
  // A small part takes more memory than its bytes.
  const size = ({ length }: Uint8Array) => length + 256;
  return new ReadableStream<Uint8Array>(
    { start, cancel },
    { highWaterMark: MAX_WAITING_BYTES, size },
  );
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
          "the last 1 to 2 MiB. An event has `source` (stdout, stderr or kernel), `at`, `position` " +
          "and `bytes` in base64; the first blank event follows what was written before the request",
        contentType: "text/plain",
        orTypes: [LINES],
      },
    },
  },
  async (deps, c, { query }) => {
    const type = query.events === true ? LINES : "text/plain; charset=utf-8";
    return new Response(await openLog(deps, c, query), {
      headers: { ...API_HEADERS, "content-type": type },
    });
  },
);

export const logRoutes: readonly Route[] = [log];
