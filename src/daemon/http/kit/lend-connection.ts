/** The main thread's side of a connection that a worker writes to (`LentConnection`). */
import { closeSync } from "node:fs";
import { ServerResponse } from "node:http";
import { Socket } from "node:net";
import { hasSystemCalls } from "../../../system/system-calls.ts";
import { duplicate, type LentConnection } from "../../../system/threads/lent-connection.ts";

/** Undefined where bytes are encrypted or multiplexed: TLS, HTTP/2, and other members' requests. */
function findDescriptor({ socket }: ServerResponse): number | undefined {
  if (!(socket instanceof Socket) || "encrypted" in socket) return undefined;
  const descriptor = (socket as { _handle?: { fd?: number } | null })._handle?.fd ?? -1;
  return descriptor < 0 ? undefined : descriptor;
}

export const mayLend = (body: object): body is ServerResponse =>
  body instanceof ServerResponse &&
  findDescriptor(body as ServerResponse) !== undefined &&
  hasSystemCalls();

/** Resolves when the kernel has all that was written, or the response is closed. */
const flush = (response: ServerResponse, first: string): Promise<void> =>
  new Promise((resolve) => {
    const done = (): void => {
      response.off("close", done);
      resolve();
    };
    response.on("close", done).write(first, done);
  });

/**
 * Sends the head and the body's first text, and lends the connection until `use` has settled.
 * @returns false if the caller has to write the rest itself
 */
export async function lendConnection(
  response: ServerResponse,
  first: string,
  use: (connection: LentConnection) => Promise<void>,
): Promise<boolean> {
  await flush(response, first);
  const own = findDescriptor(response);
  const descriptor = own === undefined ? -1 : duplicate(own);
  if (descriptor < 0) return false;
  try {
    await use({ descriptor, isChunked: response.chunkedEncoding });
    return true;
  } finally {
    closeSync(descriptor);
  }
}
