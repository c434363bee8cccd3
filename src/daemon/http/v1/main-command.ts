/** Routes that signal a sandbox's main command, and wait for its end. */
import { z } from "@hono/zod-openapi";
import { type SandboxInfo, findMainEnd, signalSandboxSchema } from "../../../domain/index.ts";
import { awaitSandbox } from "../../control/sandboxes/operations/await-sandbox.ts";
import { toLine } from "../../../formats/envd/process-events.ts";
import { json } from "../kit/response.ts";
import { type Route, count, flag, param, route } from "../kit/route.ts";
import { writtenResponse } from "../kit/written-body.ts";
import { unlessMissing } from "../scope/project-scope.ts";
import { LINES, guestRoute, requireGuests } from "./guest-routes.ts";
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
    (await requireGuests(deps).access(param(c))).signalMain(body.signal);
    return new Response(null, { status: 204 });
  },
);

const waitQuery = z.strictObject({
  timeout_s: count(0, 600).optional().describe(`default: ${DEFAULT_WAIT_S}`),
  deleted: flag.optional().describe("waits for the sandbox's deletion"),
  after: z
    .string()
    .max(64)
    .optional()
    .describe(
      "waits for a new end of the main command instead. The value is the time of the last end " +
        "that the caller knows, `none` if the command has never ended, or `now` for its latest " +
        "end",
    ),
  follow: flag
    .optional()
    .describe("returns two lines: the sandbox at once, and again when the wait is over"),
});

const findEndTime = (sandbox: SandboxInfo): string => findMainEnd(sandbox)?.at ?? "none";

function isOver(sandbox: SandboxInfo, { deleted, after }: z.output<typeof waitQuery>): boolean {
  if (sandbox.status === "DELETED" || deleted === true) return sandbox.status === "DELETED";
  return after === undefined ? sandbox.status === "STOPPED" : findEndTime(sandbox) !== after;
}

const wait = route(
  {
    method: "get",
    path: "/v1/sandboxes/{id}/wait",
    ...ownSandbox,
    queue: "sandbox",
    summary: "Wait until a sandbox is STOPPED or DELETED",
    query: waitQuery,
    responses: {
      200: {
        description:
          "the sandbox; if the wait has timed out, it lacks the awaited status, so repeat " +
          "the request",
        schema: Sandbox,
        orTypes: [LINES],
      },
    },
  },
  async ({ services, streams, clock }, c, { query }) => {
    const first = services.sandboxes.get(param(c), { all: true });
    const { sandbox_id: id } = first;
    const wanted = query.after === "now" ? { ...query, after: findEndTime(first) } : query;
    let latest = first;
    const isReached = (): boolean => {
      const found = unlessMissing("sandbox_not_found", () =>
        services.sandboxes.get(id, { all: true }),
      );
      // After a move, the caller's next request reaches the new node.
      return found === undefined || isOver((latest = found), wanted);
    };
    // A move must not wait for this request.
    c.get("leaveGate")?.();
    const ms = (query.timeout_s ?? DEFAULT_WAIT_S) * 1_000;
    const last = awaitSandbox({ hub: services.events, clock }, id, isReached, {
      ms,
      signals: [c.req.raw.signal, streams.closing],
    }).then(async () => {
      if (latest.status === "DELETED") await services.sandboxes.awaitCleanup(id);
      return latest;
    });
    if (query.follow !== true) return json(await last);
    // The body may begin after a failure.
    last.catch(() => undefined);
    return writtenResponse(c, { "content-type": LINES, "x-accel-buffering": "no" }, (body) => {
      body.write(toLine(first));
      last.then(
        (sandbox) => body.end(toLine(sandbox)),
        () => body.destroy(),
      );
    });
  },
);

export const mainCommandRoutes: readonly Route[] = [signal, wait];
