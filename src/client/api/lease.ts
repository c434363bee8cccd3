/** Holds a lease of a guest that runs no command. */
import { PassThrough } from "node:stream";
import { finished } from "node:stream/promises";
import type { Client } from "./client.ts";

/**
 * Gives a stopped sandbox a guest. The daemon also ends the lease if this process is killed.
 * @returns the function that ends the lease, and resolves when an unused guest has ended
 */
export async function takeLease(client: Client, id: string): Promise<() => Promise<void>> {
  const stream = new PassThrough();
  const response = await client
    .stream("POST /v1/sandboxes/{id}/lease", {
      params: { id },
      headers: { "content-type": "application/octet-stream" },
      stream,
      silenceMs: 0,
    })
    .catch((error: unknown) => {
      stream.end();
      throw error;
    });
  // Work that needs the guest reports a lost lease by its own error.
  const ended = finished(response.resume()).catch(() => undefined);
  return () => {
    stream.end();
    return ended;
  };
}
