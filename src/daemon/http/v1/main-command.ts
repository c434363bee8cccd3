/** Routes that signal a sandbox's main command, and wait for its end. */
import { z } from "@hono/zod-openapi";
import { isAppError, signalSandboxSchema, type SandboxInfo } from "../../../domain/index.ts";
import type { RouteDeps } from "../kit/ports.ts";
import { json } from "../kit/response.ts";
import { count, param, route, type Route } from "../kit/route.ts";
import { guestRoute, requireGuests } from "./guest-routes.ts";
import { Sandbox, named } from "./schemas.ts";

const ownSandbox = {
  role: "use",
  target: "sandbox",
  ownership: "sandbox",
  tag: "sandboxes",
} as const;
const DEFAULT_WAIT_S = 30;

const signal = route(
  {
    method: "post",
    path: "/v1/sandboxes/{id}/signal",
    ...ownSandbox,
    ...guestRoute,
    summary: "Send a signal to a sandbox's main command",
    body: named("SignalSandboxRequest", signalSandboxSchema),
    responses: { 204: { description: "the signal was sent" } },
  },
  async (deps, c, { body }) => {
    (await requireGuests(deps, c).access(param(c))).signalMain(body.signal);
    return new Response(null, { status: 204 });
  },
);

/** Reads the sandbox during its event, because a restart policy may start it again at once. */
function awaitEnd(
  { services, clock }: RouteDeps,
  first: SandboxInfo,
  { ms, signals }: { readonly ms: number; readonly signals: readonly AbortSignal[] },
): Promise<SandboxInfo> {
  const { sandbox_id: id } = first;
  let latest = first;
  return new Promise((resolve, reject) => {
    const finish = (): void => {
      timer.cancel();
      unsubscribe();
      for (const one of signals) one.removeEventListener("abort", finish);
      resolve(latest);
    };
    const check = (): void => {
      try {
        latest = services.sandboxes.get(id, { all: true });
        if (["STOPPED", "DELETED"].includes(latest.status)) finish();
      } catch (error) {
        // After a move, the caller's next request reaches the new node.
        const hasMoved: boolean = isAppError(error, "sandbox_not_found");
        if (!hasMoved && error instanceof Error) reject(error);
        finish();
      }
    };
    const timer = clock.after(ms, finish);
    const unsubscribe = services.events.subscribe(({ subject }) => {
      if (subject === id) check();
    });
    for (const one of signals) one.addEventListener("abort", finish);
    check();
  });
}

const wait = route(
  {
    method: "get",
    path: "/v1/sandboxes/{id}/wait",
    ...ownSandbox,
    queue: "sandbox",
    summary: "Wait until a sandbox is STOPPED or DELETED",
    query: z.strictObject({
      timeout_s: count(0, 600).optional().describe(`default: ${DEFAULT_WAIT_S}`),
    }),
    responses: {
      200: { description: "the sandbox; with another status, repeat the request", schema: Sandbox },
    },
  },
  async (deps, c, { query: { timeout_s = DEFAULT_WAIT_S } }) => {
    const first = deps.services.sandboxes.get(param(c), { all: true });
    // A move must not wait for this request.
    c.get("leaveGate")?.();
    const signals = [c.req.raw.signal, deps.streams.closing];
    return json(await awaitEnd(deps, first, { ms: timeout_s * 1_000, signals }));
  },
);

export const mainCommandRoutes: readonly Route[] = [signal, wait];
