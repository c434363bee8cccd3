/** Adapts the commands' client to a program: no output, no terminal, and standard abort errors. */
import { Readable } from "node:stream";
import { AppError, isAppError } from "../../domain/core.ts";
import { realClock } from "../../system/clock.ts";
import type { Client } from "../api/client.ts";
import type { CliIo } from "../api/io.ts";
import { createOverloadRetry } from "../api/retry.ts";
import { NEVER_ABORTED } from "../sandboxes/processes/remote-process.ts";

export const SILENT_IO: CliIo = {
  out: () => undefined,
  err: () => undefined,
  write: async () => undefined,
  readStdin: async () => "",
  stdin: () => Readable.from([]),
  env: process.env,
  isTty: false,
  columns: 0,
  interrupted: NEVER_ABORTED,
  clock: realClock,
};

/** Makes a handler for `catch` that throws the reason of an aborted signal, as `fetch` does. */
export const preferAbortReason =
  (signal: AbortSignal | undefined) =>
  (error: unknown): never => {
    // An abort that has failed to end the work must not pass for a success.
    const hasFailed = isAppError(error, "sandbox_unavailable") && error.cause === signal?.reason;
    if (!hasFailed) signal?.throwIfAborted();
    throw error;
  };

/** The API's client cannot read a stream twice, but `send` opens its source anew each time. */
export async function repeatOnOverload<T>(
  send: () => Promise<T>,
  signal: AbortSignal | undefined,
): Promise<T> {
  const retry = createOverloadRetry(SILENT_IO);
  for (let waitedMs = 0; ;) {
    try {
      return await send();
    } catch (error) {
      if (!isAppError(error)) throw error;
      waitedMs += await retry({ error, retryAfter: undefined, waitedMs }, signal);
    }
  }
}

/** @returns a function that removes the listener */
export function onAbort(signal: AbortSignal | undefined, listener: () => void): () => void {
  signal?.addEventListener("abort", listener);
  return () => signal?.removeEventListener("abort", listener);
}

/** @throws AppError daemon_unreachable if the response breaks off */
export async function* readResponse(
  { target }: Client,
  response: AsyncIterable<Uint8Array>,
  signal: AbortSignal | undefined,
): AsyncGenerator<Uint8Array> {
  try {
    yield* response;
  } catch (cause) {
    signal?.throwIfAborted();
    throw new AppError("daemon_unreachable", `the response of ${target.name} broke off`, { cause });
  }
}
