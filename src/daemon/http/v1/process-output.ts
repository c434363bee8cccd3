/** The response with the events of a process. Its worker writes them where that is possible. */
import type { ServerResponse } from "node:http";
import type { Writable } from "node:stream";
import type { GuestProcess, OutputReader } from "../../../domain/index.ts";
import {
  type EventOptions,
  toErrorEvent,
  toLine,
  writeProcessEvents,
} from "../../host/process-events.ts";
import { type DirectSource, isDirect } from "../../../system/threads/lent-connection.ts";
import { lendConnection, mayLend } from "../kit/lend-connection.ts";
import type { AppContext, RouteDeps } from "../kit/ports.ts";
import { writtenResponse } from "../kit/written-body.ts";
import { ALIVE_MS, LINES } from "./guest-routes.ts";

type DirectReader = OutputReader & DirectSource<EventOptions>;

const OPTIONS: EventOptions = { format: "lines", aliveMs: ALIVE_MS };

/** @returns false if only the first line is written */
async function sendFromWorker(response: ServerResponse, first: string, output: DirectReader) {
  const writing = new SharedArrayBuffer(1);
  const leave = () => output.leave();
  response.on("close", leave);
  try {
    const isSent = await lendConnection(response, first, (connection) =>
      output.writeTo({ ...connection, writing }, OPTIONS),
    );
    if (!isSent) return false;
    response.end();
  } catch (error) {
    leave();
    // After a worker's death between two lines, the client can still learn the reason.
    if (Atomics.load(new Uint8Array(writing), 0) === 0) response.end(toLine(toErrorEvent(error)));
    else response.destroy();
  } finally {
    response.off("close", leave);
  }
  return true;
}

/** The process continues without its reader. @param more fields of the first event */
export function outputResponse(
  { clock }: RouteDeps,
  c: AppContext,
  process: GuestProcess,
  more: object = {},
): Response {
  const output = process.output();
  const first = toLine({ started: { pid: process.pid }, ...more });
  const send = async (body: Writable): Promise<void> => {
    if (!isDirect<OutputReader, EventOptions>(output) || !mayLend(body)) body.write(first);
    else if (await sendFromWorker(body, first, output)) return;
    await writeProcessEvents(body, output, { ...OPTIONS, clock });
  };
  return writtenResponse(c, { "content-type": LINES }, (body) => void send(body));
}
