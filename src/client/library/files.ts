/** The calls on a sandbox's files. */
import { buffer } from "node:stream/consumers";
import type { Client } from "../api/client.ts";
import { preferAbortReason, readResponse } from "./connection.ts";
import type { Files } from "./types.ts";

export function toFiles(client: Client, id: string): Files {
  // A call may first have to wake or boot the guest.
  const request = { params: { id }, silenceMs: 0 };
  const files: Files = {
    read: (path, options) => buffer(files.readStream(path, options)),
    readText: async (path, options) => (await buffer(files.readStream(path, options))).toString(),
    async *readStream(path, { signal, archive } = {}) {
      const response = await client
        .stream("GET /v1/sandboxes/{id}/files", { ...request, query: { path, archive }, signal })
        .catch(preferAbortReason(signal));
      yield* readResponse(client, response, signal);
    },
    async write(path, content, { signal, ...query } = {}) {
      const isWhole = typeof content === "string" || content instanceof Uint8Array;
      let sourceError: unknown;
      async function* readContent() {
        try {
          yield* isWhole ? [Buffer.from(content)] : content;
        } catch (error) {
          sourceError = error;
          throw error;
        }
      }
      const parts = readContent();
      // The request empties the file, so a source that cannot be opened must fail earlier.
      const first = await parts.next();
      async function* sendContent() {
        if (first.done !== true) yield first.value;
        yield* parts;
      }
      try {
        await client.call("PUT /v1/sandboxes/{id}/files", {
          ...request,
          query: { ...query, path },
          stream: sendContent(),
          signal,
        });
      } catch (error) {
        void parts.return().catch(() => undefined);
        preferAbortReason(signal)(sourceError ?? error);
      }
    },
    info: (path) =>
      client.call("GET /v1/sandboxes/{id}/files/info", { ...request, query: { path } }),
    list: async (path) =>
      (await client.call("GET /v1/sandboxes/{id}/files/list", { ...request, query: { path } }))
        .items,
    delete: (path) =>
      client.call("DELETE /v1/sandboxes/{id}/files", { ...request, query: { path } }),
  };
  return files;
}
