/** Tells the user why a start or a command waits for its image. Quick runs cost no request. */
import type { Client } from "../../client/api/client.ts";
import type { CliIo } from "../../client/api/io.ts";

const START_PERIOD_MS = 1_000;
const COMMAND_PERIOD_MS = 10_000;

/** Prints each new notice until the work has ended. */
async function withNotices<T>(
  io: CliIo,
  periodMs: number,
  read: (signal: AbortSignal) => Promise<string | undefined>,
  work: Promise<T>,
): Promise<T> {
  const ended = new AbortController();
  let printed: string | undefined;
  const check = async () => {
    // The work reports a daemon that does not respond.
    const notice = await read(ended.signal).catch(() => undefined);
    if (ended.signal.aborted) return;
    if (notice !== undefined && notice !== printed) io.err(`${(printed = notice)}\n`);
    timer = io.clock.after(periodMs, () => void check());
  };
  let timer = io.clock.after(periodMs, () => void check());
  return work.finally(() => {
    timer.cancel();
    ended.abort();
  });
}

export function explainStart<T>(io: CliIo, client: Client, id: string, start: Promise<T>) {
  const read = async (signal: AbortSignal) => {
    const { image_state } = await client.call("GET /v1/templates/{id}", { params: { id }, signal });
    if (image_state === undefined) return undefined;
    const why =
      image_state === "damaged" ? "is damaged and being repaired" : "is being pulled again";
    return `waiting for the image of ${id}, which ${why}`;
  };
  return withNotices(io, START_PERIOD_MS, read, start);
}

export function explainCommand<T>(io: CliIo, client: Client, id: string, command: Promise<T>) {
  const read = async (signal: AbortSignal) => {
    const { note } = await client.call("GET /v1/sandboxes/{id}", { params: { id }, signal });
    return note?.includes("waits for parts of its image") ? `sandbox ${id}: ${note}` : undefined;
  };
  return withNotices(io, COMMAND_PERIOD_MS, read, command);
}
