/** Holds a lease of a guest that runs no command. */
import { PassThrough } from "node:stream";
import { finished } from "node:stream/promises";
import { AppError } from "../../domain/core.ts";
import type { Client } from "./client.ts";

/**
 * Gives a stopped sandbox a guest. The daemon also ends the lease if this process is killed.
 * @returns the function that ends the lease, and resolves when an unused guest has ended. It
 *   throws AppError sandbox_unavailable if the lease was lost before.
 */
export async function takeLease(client: Client, id: string): Promise<() => Promise<void>> {
  const stream = new PassThrough();
  // The daemon ignores the body, but some proxies pass on a request only with its first byte.
  stream.write("\n");
  const response = await client
    .stream("POST /v1/sandboxes/{id}/lease", {
      params: { id },
      headers: { "content-type": "application/octet-stream" },
      stream,
      sendsAfterResponse: true,
      silenceMs: 0,
    })
    .catch((error: unknown) => {
      stream.end();
      throw error;
    });
  let cause: unknown;
  const ended = finished(response.resume()).catch((error: unknown) => void (cause = error));
  return async () => {
    if (cause !== undefined) {
      const text = `the connection that kept the guest of sandbox ${id} running was lost`;
      throw new AppError("sandbox_unavailable", text, { cause });
    }
    // From here on, a lost connection only ends the lease as well.
    stream.end();
    await ended;
  };
}
