/** Leases of guests that run no command: the route, and the leases of requests for files. */
import { z } from "zod";
import { type GuestAccess, type GuestFiles, isAppError } from "../../../domain/index.ts";
import type { AppContext, RouteDeps } from "../kit/ports.ts";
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

async function leaseUntilResponseEnd(deps: RouteDeps, c: AppContext, boots: boolean) {
  const { sandbox_id } = deps.services.sandboxes.get(param(c));
  const release = await requireGuests(deps, c).lease(sandbox_id, { boots });
  onResponseEnd(c, () => void release());
  return release;
}

/** Keeps the end of another request's lease from stopping the guest during this request. */
async function joinLease(deps: RouteDeps, c: AppContext): Promise<void> {
  const { main, lease } = deps.services.sandboxes.get(param(c));
  if (main?.pending === true || lease !== undefined) await leaseUntilResponseEnd(deps, c, false);
}

export async function accessFiles(deps: RouteDeps, c: AppContext): Promise<GuestAccess> {
  await joinLease(deps, c);
  return requireGuests(deps, c).fileAccess(param(c));
}

/** Reads a stopped sandbox's files from its disk, and its mounts through a leased guest. */
export async function readFiles<T>(
  deps: RouteDeps,
  c: AppContext,
  read: (files: GuestFiles) => Promise<T>,
): Promise<T> {
  const guests = requireGuests(deps, c);
  await joinLease(deps, c);
  try {
    return await read(await guests.readAccess(param(c)));
  } catch (error) {
    if (!isAppError(error) || error.meta["needs_guest"] !== true) throw error;
  }
  await leaseUntilResponseEnd(deps, c, true);
  return read(await guests.fileAccess(param(c)));
}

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
    summary: "Give a stopped sandbox a guest without its command, until the request's body ends",
    tag: "sandboxes",
    upload: { type: BYTES, interactive: true },
    responses: {
      200: {
        description:
          "blank events while the guest runs; the last lease's response ends after the guest",
        contentType: LINES,
        schema: z.object({}),
      },
    },
  },
  async (deps, c) => {
    const release = await leaseUntilResponseEnd(deps, c, true);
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
