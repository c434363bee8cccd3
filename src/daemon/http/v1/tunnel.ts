/** The route that carries one TCP connection to a port of a sandbox. */
import { AppError, type GuestConnection } from "../../../domain/index.ts";
import type { AppContext } from "../kit/ports.ts";
import { API_HEADERS } from "../kit/response.ts";
import { count, param, route, type Route } from "../kit/route.ts";
import { borrowBody } from "../kit/upload.ts";
import { BYTES, guestRoute, onResponseEnd, requireGuests, toResponseBody } from "./guest-routes.ts";

const portSchema = count(1, 65_535);

async function sendInput(body: AsyncIterable<Uint8Array>, connection: GuestConnection) {
  for await (const part of body) if (!(await connection.write(part))) break;
  connection.endInput();
}

/** Joins both bodies of the request to the connection. */
export function relayConnection(c: AppContext, connection: GuestConnection): Response {
  onResponseEnd(c, () => connection.close());
  sendInput(borrowBody(c), connection).catch(() => c.env.outgoing?.destroy());
  const headers = { ...API_HEADERS, "content-type": BYTES, "x-accel-buffering": "no" };
  return new Response(toResponseBody(c, connection.output()), { headers });
}

const tunnel = route(
  {
    method: "post",
    path: "/v1/sandboxes/{id}/ports/{port}",
    role: "use",
    target: "sandbox",
    ownership: "sandbox",
    ...guestRoute,
    summary: "Connect to a TCP port of a sandbox: both bodies stream at the same time",
    tag: "sandboxes",
    upload: { type: BYTES, interactive: true },
    responses: { 200: { description: "what the port sends, until it closes", contentType: BYTES } },
  },
  async (deps, c) => {
    const { data: port } = portSchema.safeParse(param(c, "port"));
    if (port === undefined)
      throw new AppError("invalid_request", "a port is a number from 1 to 65535");
    c.set("object", String(port));
    const guest = await requireGuests(deps, c).access(param(c));
    return relayConnection(c, await guest.connect(port));
  },
);

export const tunnelRoutes: readonly Route[] = [tunnel];
