/** The route that carries one TCP connection, or datagrams, to a port of a sandbox. */
import { z } from "zod";
import { AppError, type GuestConnection, listInboundRoutes } from "../../../domain/index.ts";
import { sendParts } from "../kit/bulk-body.ts";
import type { AppContext } from "../kit/ports.ts";
import { count, param, route, type Route } from "../kit/route.ts";
import { borrowBody } from "../kit/upload.ts";
import { ownsConnection, writtenResponse } from "../kit/written-body.ts";
import { BYTES, guestRoute, onResponseEnd, partsResponse, requireGuests } from "./guest-routes.ts";

const portSchema = count(1, 65_535);

async function sendInput(body: AsyncIterable<Uint8Array>, connection: GuestConnection) {
  for await (const part of body) if (!(await connection.write(part))) break;
  connection.endInput();
}

/** Joins both bodies of the request to the connection. */
export function relayConnection(c: AppContext, connection: GuestConnection): Response {
  onResponseEnd(c, () => connection.close());
  sendInput(borrowBody(c), connection).catch(() => c.env.outgoing?.destroy());
  const headers = { "content-type": BYTES, "x-accel-buffering": "no" };
  const { outgoing } = c.env;
  if (outgoing === undefined || !ownsConnection(c))
    return partsResponse(c, headers, connection.output());
  // Also where no worker can write, because the adapter prints a web stream's failure into the log.
  return writtenResponse(c, headers, () => {
    outgoing.flushHeaders();
    void sendParts(connection.output(), outgoing);
  });
}

const tunnel = route(
  {
    method: "post",
    path: "/v1/sandboxes/{id}/ports/{port}",
    role: "use",
    target: "sandbox",
    ownership: "sandbox",
    ...guestRoute,
    summary:
      "Connect to a port of a sandbox. The request's and the response's body stream at the " +
      "same time",
    query: z.strictObject({
      from: z
        .enum(["loopback", "outside"])
        .optional()
        .describe(
          "where the client appears to come from, for the server in the sandbox; default: loopback",
        ),
      protocol: z
        .enum(["tcp", "udp"])
        .optional()
        .describe(
          "udp: each datagram is preceded by two uint32le values: its length plus 8, and a " +
            "number that identifies the client",
        ),
    }),
    tag: "sandboxes",
    upload: { type: BYTES, interactive: true },
    responses: { 200: { description: "what the port sends, until it closes", contentType: BYTES } },
  },
  async (deps, c, { query: { from, protocol } }) => {
    const { data: port } = portSchema.safeParse(param(c, "port"));
    if (port === undefined)
      throw new AppError("invalid_request", "a port is a number from 1 to 65535");
    c.set("object", String(port));
    const guests = requireGuests(deps);
    const guest = await guests.access(param(c));
    const routes =
      from === "outside" ? listInboundRoutes(guests.readConfig(param(c)).networks) : undefined;
    const connection = await guest.connect(port, { routes, protocol });
    return relayConnection(c, guests.limitRate(param(c), connection));
  },
);

export const tunnelRoutes: readonly Route[] = [tunnel];
