/** The calls on a sandbox's files. */
import { buffer } from "node:stream/consumers";
import { isAppError, AppError, isErrorCode } from "../../domain/core.ts";
import type { Client } from "../api/client.ts";
import { preferAbortReason, readResponse, repeatOnOverload } from "./connection.ts";
import { openStream, readContent } from "./content.ts";
import { download, upload } from "./copy.ts";
import type { Files, Watch, WatchOptions } from "./types.ts";
import { BY_DAEMON, withOptionChecks } from "./unknown-options.ts";
import { readJsonLines } from "../api/json-lines.ts";
import type * as Api from "../api/schema.ts";

/** Follows the changes in a folder of a sandbox. */
async function watchFolder(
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

export function toFiles(client: Client, id: string): Files {
  // A call may first have to wake or boot the guest.
  const request = { params: { id }, silenceMs: 0 };
  const call: Client["call"] = (route, ...given) =>
    client.call(route, ...given).catch(preferAbortReason(given[0]?.signal));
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
      if (content instanceof Blob)
        return repeatOnOverload(
          () => files.write(path, content.stream(), { ...query, signal }),
          signal,
        );
      const send = (stream: Uint8Array | AsyncIterable<Uint8Array>) =>
        call("PUT /v1/sandboxes/{id}/files", {
          ...request,
          query: { ...query, path },
          stream,
          signal,
        });
      const given = readContent(content, "/content");
      // The program may reuse its buffer while the request waits.
      if (given instanceof Uint8Array) return send(Buffer.from(given));
      const source = await openStream(given);
      await send(source.parts).catch((error: unknown) => {
        source.close();
        preferAbortReason(signal)(source.getError() ?? error);
      });
    },
    info: (path) => call("GET /v1/sandboxes/{id}/files/info", { ...request, query: { path } }),
    exists: (path) =>
      files.info(path).then(
        () => true,
        (error: unknown) => {
          if (isAppError(error, "file_not_found")) return false;
          throw error;
        },
      ),
    list: async (path) =>
      (await call("GET /v1/sandboxes/{id}/files/list", { ...request, query: { path } })).items,
    mkdir: (path, { signal, user } = {}) =>
      call("POST /v1/sandboxes/{id}/files/mkdir", { ...request, body: { path, user }, signal }),
    rename: (from, to, { signal, user } = {}) =>
      call("POST /v1/sandboxes/{id}/files/rename", {
        ...request,
        body: { from, to, user },
        signal,
      }),
    delete: (path) => call("DELETE /v1/sandboxes/{id}/files", { ...request, query: { path } }),
    upload: (local, path, options) =>
      repeatOnOverload(() => upload(files, local, path, options), options?.signal),
    download: (path, local, options) => download(files, path, local, options),
    watch: (path, options) => watchFolder(client, id, path, options),
  };
  // The methods call each other, so only a copy warns.
  return withOptionChecks(
    "files",
    { ...files },
    {
      read: [1, ["signal", "archive"]],
      readText: [1, ["signal"]],
      readStream: [1, ["signal", "archive"]],
      write: BY_DAEMON,
      info: [1, []],
      exists: [1, []],
      list: [1, []],
      mkdir: [1, ["signal", "user"]],
      rename: [2, ["signal", "user"]],
      delete: [1, []],
      upload: [2, ["signal", "user", "filter"]],
      download: [2, ["signal", "filter", "maxBytes"]],
      watch: [1, ["signal", "recursive"]],
    },
  );
}
