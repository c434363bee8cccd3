/** Follows the changes in a folder of a sandbox. */
import { AppError, isErrorCode } from "../../domain/core.ts";
import type { Client } from "../api/client.ts";
import { readJsonLines } from "../api/json-lines.ts";
import type * as Api from "../api/schema.ts";
import { preferAbortReason, readResponse } from "./connection.ts";
import type { Watch, WatchOptions } from "./types.ts";

export async function watchFolder(
  client: Client,
  id: string,
  path: string,
  { recursive, signal }: WatchOptions = {},
): Promise<Watch> {
  const request = { params: { id }, query: { path, recursive }, silenceMs: 0, signal };
  const response = await client
    .stream("GET /v1/sandboxes/{id}/files/watch", request)
    .catch(preferAbortReason(signal));
  let isClosed = false;
  async function* readChanges() {
    const events = readJsonLines<Api.FileWatchEvent>(readResponse(client, response, signal));
    try {
      for await (const { change, error } of events) {
        if (isClosed) return;
        if (error)
          throw new AppError(isErrorCode(error.code) ? error.code : "internal", error.detail);
        if (change) yield change;
      }
    } catch (error) {
      if (!isClosed) throw error;
    }
  }
  const changes = readChanges();
  return {
    [Symbol.asyncIterator]: () => changes,
    close() {
      isClosed = true;
      response.destroy();
    },
  };
}
