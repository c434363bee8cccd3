/**
 * Serves envd's protocol at `localhost:49983` inside guests, where programs such as E2B's code
 * interpreter ask for it. They need the sandbox's token, like callers from outside.
 */
import { once } from "node:events";
import { createServer } from "node:http";
import {
  ENVD_PORT,
  isAppError,
  type Clock,
  type GuestAccess,
  type Services,
} from "../../../domain/index.ts";
import type { SandboxGuests } from "../../control/lifecycle/guests.ts";
import { GuestDuplex } from "../gateway/duplex.ts";
import { sendError } from "../gateway/error-response.ts";
import type { Envd } from "../gateway/gateway.ts";
import { MAX_HEADER_BYTES, limitHeadersBySize } from "../kit/header-limits.ts";

/** With one request on each connection, these bound the daemon's work for a guest. */
const MAX_CONNECTIONS = 16;
const ACCEPT_INTERVAL_MS = 20;

export interface InsideDeps {
  readonly guests: SandboxGuests;
  readonly services: Pick<Services, "sandboxes">;
  readonly envd: () => Envd;
  readonly clock: Clock;
}

async function acceptAll(deps: InsideDeps, sandboxId: string, access: GuestAccess): Promise<void> {
  const { services, clock } = deps;
  // The image has its own server for that port.
  if (services.sandboxes.get(sandboxId).ports[ENVD_PORT] !== undefined) return;
  const server = createServer({ maxHeaderSize: MAX_HEADER_BYTES }, (request, response) => {
    response.shouldKeepAlive = false;
    const serve = async () => {
      const about = { sandbox: services.sandboxes.get(sandboxId), from: `sandbox:${sandboxId}` };
      await deps.envd().serve(request, response, about);
    };
    serve().catch((error: unknown) => sendError(response, error, { sandboxId, port: ENVD_PORT }));
  });
  limitHeadersBySize(server).maxRequestsPerSocket = 1;
  const open = new Set<Promise<unknown>>();
  for (;;) {
    const connection = new GuestDuplex(await access.accept(ENVD_PORT));
    connection.on("error", () => undefined);
    const closed: Promise<unknown> = once(connection, "close")
      .catch(() => undefined)
      .finally(() => open.delete(closed));
    open.add(closed);
    server.emit("connection", connection);
    await (open.size < MAX_CONNECTIONS ? clock.sleep(ACCEPT_INTERVAL_MS) : Promise.race(open));
  }
}

/**
 * Opens the port in a guest at its first use through the returned object. A program can only have a
 * token after that, and guests that nobody uses this way keep the port for themselves.
 */
export function withInsideEnvd(deps: InsideDeps): SandboxGuests {
  const served = new WeakSet<GuestAccess>();
  return {
    ...deps.guests,
    async access(sandboxId, options) {
      const access = await deps.guests.access(sandboxId, options);
      if (served.has(access)) return access;
      served.add(access);
      // Ends with the connection to the agent, or at once if a program of the guest has the port.
      acceptAll(deps, sandboxId, access).catch((error: unknown) => {
        // A pause also ends it, although the same access may go on after the resume.
        if (isAppError(error, "sandbox_unavailable")) served.delete(access);
      });
      return access;
    },
  };
}
