/** The response with the events of a process. Its worker writes them where that is possible. */
import type { ServerResponse } from "node:http";
import { PassThrough, type Writable } from "node:stream";
import { finished } from "node:stream/promises";
import {
  type AttachmentEvent,
  type GuestProcess,
  type OutputReader,
  isAppError,
} from "../../../domain/index.ts";
import {
  type EventOptions,
  toErrorEvent,
  toLine,
  writeProcessEvents,
} from "../../../formats/envd/process-events.ts";
import { type DirectSource, isDirect } from "../../../system/threads/lent-connection.ts";
import { lendConnection, mayLend } from "../kit/lend-connection.ts";
import type { AppContext, RouteDeps } from "../kit/ports.ts";
import { writtenResponse } from "../kit/written-body.ts";
import { ALIVE_MS, LINES } from "./guest-routes.ts";

type Events = OutputReader<AttachmentEvent>;

const OPTIONS: EventOptions = { format: "lines", aliveMs: ALIVE_MS };

/** @returns false if only the first line is written */
async function sendFromWorker(
  response: ServerResponse,
  first: string,
  events: DirectSource<EventOptions>,
): Promise<boolean> {
  const writing = new SharedArrayBuffer(1);
  try {
    return await lendConnection(response, first, (connection) =>
      events.writeTo({ ...connection, writing }, OPTIONS),
    );
  } catch (error) {
    if (Atomics.load(new Uint8Array(writing), 0) !== 0) response.destroy();
    // After a worker's death between two lines, the client can still learn the reason.
    else if (isAppError(error)) response.write(toLine(toErrorEvent(error)));
    return true;
  }
}

/** Writes the events, and leaves the body open. The process loses this reader if the body closes. */
export function sendEvents({ clock }: RouteDeps, body: Writable, first: object, events: Events) {
  let lines: PassThrough | undefined;
  const leave = (): void => {
    if (lines === undefined) events.leave();
    else lines.destroy();
  };
  const send = async (): Promise<void> => {
    if (!isDirect<Events, EventOptions>(events) || !mayLend(body)) body.write(toLine(first));
    else if (await sendFromWorker(body, toLine(first), events)) return;
    if (body.destroyed) return events.leave();
    (lines = new PassThrough()).pipe(body, { end: false });
    void writeProcessEvents(lines, events, { ...OPTIONS, clock });
    await finished(lines).catch(() => undefined);
    lines.unpipe();
  };
  body.on("close", leave);
  const done = send().finally(() => body.off("close", leave));
  const stop = (): Promise<void> => {
    leave();
    return done;
  };
  return { done, stop };
}

/** The process continues without its reader. @param more fields of the first event */
export function outputResponse(
  deps: RouteDeps,
  c: AppContext,
  process: GuestProcess,
  more: object = {},
): Response {
  const output = process.output();
  const first = { started: { pid: process.pid }, ...more };
  return writtenResponse(c, { "content-type": LINES, "x-accel-buffering": "no" }, (body) => {
    void sendEvents(deps, body, first, output).done.then(() => body.end());
  });
}
