/** The route that leases a guest which runs no command. */
import { z } from "zod";
import type { AppContext } from "../kit/ports.ts";
import { API_HEADERS } from "../kit/response.ts";
import { param, route } from "../kit/route.ts";
import { streamBody } from "../kit/upload.ts";
import {
  ALIVE_MS,
  BYTES,
  LINES,
  guestRoute,
  onResponseEnd,
  requireGuests,
  toResponseBody,
} from "./guest-routes.ts";

async function awaitBodyEnd(c: AppContext): Promise<void> {
  const body = streamBody(c)[Symbol.asyncIterator]();
  while ((await body.next()).done !== true);
}

export const leaseRoute = route(
  {
    method: "post",
    path: "/v1/sandboxes/{id}/lease",
    role: "use",
    target: "sandbox",
    ownership: "sandbox",
    ...guestRoute,
    summary:
      "Boot a stopped sandbox without its command, and keep it running until the request's " +
      "body ends",
    tag: "sandboxes",
    upload: { type: BYTES, interactive: true },
    responses: {
      200: {
        description:
          "empty events while the guest runs; the response to the last lease ends when the " +
          "guest has stopped",
        contentType: LINES,
        schema: z.object({}),
      },
    },
  },
  async (deps, c) => {
    const { sandbox_id } = deps.services.sandboxes.get(param(c));
    const release = await requireGuests(deps).lease(sandbox_id, { boots: true });
    onResponseEnd(c, () => void release());
    const ended = new AbortController();
    void awaitBodyEnd(c)
      .then(release, release)
      .then(() => ended.abort());
    async function* keepAlive(): AsyncGenerator<Uint8Array, void> {
      while (!ended.signal.aborted) {
        yield new TextEncoder().encode("{}\n");
        await deps.clock.sleep(ALIVE_MS, ended).catch(() => undefined);
      }
    }
    const headers = { ...API_HEADERS, "content-type": LINES, "x-accel-buffering": "no" };
    return new Response(toResponseBody(c, keepAlive()), { headers });
  },
);
