/** The route that streams the changes in a folder of a sandbox. */
import { once } from "node:events";
import type { Writable } from "node:stream";
import { z } from "@hono/zod-openapi";
import { type Clock, type FolderWatch, invalidField } from "../../../domain/index.ts";
import { toErrorEvent, toLine } from "../../../formats/envd/process-events.ts";
import { flag, param, route } from "../kit/route.ts";
import { writtenResponse } from "../kit/written-body.ts";
import { pathSchema, resolvePath } from "./file-paths.ts";
import { ALIVE_MS, LINES, guestRoute, onResponseEnd, requireGuests } from "./guest-routes.ts";
import { named } from "./schemas.ts";

const Change = named(
  "FileChange",
  z.object({
    type: z
      .enum(["created", "written", "removed", "moved_away", "changed"])
      .describe(
        "a rename is reported as moved_away and created; changed means a new mode, owner or time",
      ),
    path: z.string().describe("relative to the watched folder"),
  }),
);

const Event = named(
  "FileWatchEvent",
  z.object({
    change: Change.optional(),
    error: z.object({ code: z.string(), detail: z.string() }).optional(),
  }),
);

async function writeChanges(clock: Clock, watch: FolderWatch, body: Writable): Promise<void> {
  if (body.destroyed) return watch.close();
  const closed = new AbortController();
  body.once("close", () => {
    closed.abort();
    watch.close();
  });
  function keepAlive(): { cancel(): void } {
    body.write(toLine({}));
    return clock.after(ALIVE_MS, () => (timer = keepAlive()));
  }
  let timer = keepAlive();
  try {
    for await (const change of watch.changes())
      if (!body.write(toLine({ change }))) await once(body, "drain", { signal: closed.signal });
    body.end();
  } catch (error) {
    body.end(toLine(toErrorEvent(error)));
  } finally {
    timer.cancel();
  }
}

export const watchRoute = route(
  {
    method: "get",
    path: "/v1/sandboxes/{id}/files/watch",
    role: "use",
    target: "sandbox",
    ownership: "sandbox",
    ...guestRoute,
    summary: "Stream the changes in a folder of a sandbox, until the folder is removed",
    tag: "sandboxes",
    query: z.strictObject({
      path: pathSchema,
      recursive: flag.optional().describe("also watches all subfolders"),
    }),
    responses: {
      200: {
        description: "one event per line; empty events keep the connection open",
        contentType: LINES,
        schema: Event,
      },
    },
  },
  async (deps, c, { query }) => {
    const guest = await requireGuests(deps).fileAccess(param(c));
    const path = await resolvePath(deps, c, query.path);
    if ((await guest.stat(path)).type !== "folder") throw invalidField("/path", "must be a folder");
    const watch = await guest.folders.watch(path, {
      recursive: query.recursive,
      failsOnLoss: true,
    });
    onResponseEnd(c, () => watch.close());
    const write = (body: Writable) => void writeChanges(deps.clock, watch, body);
    return writtenResponse(c, { "content-type": LINES, "x-accel-buffering": "no" }, write);
  },
);
