/**
 * Serves the routes with an interactive body over WebSockets, because proxies buffer or cut a
 * request's body that never ends. Each WebSocket becomes the route's POST on a connection in memory,
 * so that queues, access checks, the audit trail and forwarding treat both forms alike.
 */
import type { IncomingMessage, OutgoingHttpHeaders, Server } from "node:http";
import { Readable, type Duplex } from "node:stream";
import { pipeline } from "node:stream/promises";
import { WebSocketServer, type WebSocket } from "ws";
import type { Clock } from "../../../domain/index.ts";
import { BODY_PROTOCOL, BODY_SOCKET_OPTIONS, BodySocket } from "../../../system/body-socket.ts";
import { sendRequest } from "../forward/client.ts";
import { endToEndHeaders } from "../forward/proxy.ts";
import type { FindPolicy } from "../kit/route-table.ts";
import { isForeignOrigin } from "../middleware/origin.ts";
import { createConnectionPair } from "./connection-pair.ts";

/** A client closes when it has the response's end, which a slow link may delay this long. */
const LINGER_MS = 600_000;
const NORMAL_CLOSURE = 1_000;
const HANDSHAKE_HEADER = /^(?:sec-websocket-.*|content-length|expect)$/;

export interface RouteSockets {
  /** Reports whether the request is a handshake for such a route. */
  takesUpgrade(request: IncomingMessage): boolean;
  /** @param server serves the POST */
  upgrade(request: IncomingMessage, connection: Duplex, head: Buffer, server: Server): void;
  destroy(): void;
}

const toPostHeaders = ({ headers }: IncomingMessage): OutgoingHttpHeaders =>
  Object.fromEntries(
    Object.entries(endToEndHeaders(headers)).filter(([name]) => !HANDSHAKE_HEADER.test(name)),
  );

async function serve(socket: WebSocket, request: IncomingMessage, server: Server, clock: Clock) {
  const [clientEnd, serverEnd] = createConnectionPair();
  const body: Readable = new Readable({ read: () => bodies.resume() });
  const bodies = new BodySocket(socket, clock, {
    push: (bytes) => body.push(bytes),
    onClose() {
      for (const stream of [serverEnd, clientEnd, body]) stream.destroy();
    },
  });
  // The server identifies the caller by these addresses.
  const { remoteAddress, remotePort, localAddress, localPort } = request.socket;
  const ends = { remoteAddress, remotePort, localAddress, localPort };
  server.emit("connection", Object.assign(serverEnd, ends));
  const response = await sendRequest(clientEnd, {
    method: "POST",
    path: request.url,
    headers: toPostHeaders(request),
    body,
    isInteractive: true,
  });
  const { statusCode: status = 500 } = response;
  bodies.sendHead({ status, headers: endToEndHeaders(response.headers) });
  await pipeline(response, bodies.outgoing);
  if (status >= 400 || socket.readyState !== socket.OPEN) return socket.close(NORMAL_CLOSURE);
  const timer = clock.after(LINGER_MS, () => socket.close(NORMAL_CLOSURE));
  socket.once("close", () => timer.cancel());
}

export function createRouteSockets(findPolicy: FindPolicy, clock: Clock): RouteSockets {
  const sockets = new WebSocketServer({
    ...BODY_SOCKET_OPTIONS,
    noServer: true,
    handleProtocols: () => BODY_PROTOCOL,
    // Browsers let the page of any site open a WebSocket, and read from it.
    verifyClient: ({ req: { headers } }, done) =>
      done(!isForeignOrigin(headers.origin, headers.host), 403),
  });
  const isHandshake = ({ url = "", headers }: IncomingMessage): boolean => {
    const protocols =
      headers["sec-websocket-protocol"]?.split(",").map((name) => name.trim()) ?? [];
    if (!protocols.includes(BODY_PROTOCOL) || !headers.host || !url.startsWith("/")) return false;
    // The application resolves dot segments, which could lead to another route.
    const { pathname } = new URL(`http://localhost${url}`);
    return findPolicy("POST", pathname).upload?.interactive === true;
  };
  return {
    takesUpgrade: isHandshake,
    upgrade(request, connection, head, server) {
      sockets.handleUpgrade(request, connection, head, (socket) => {
        // The client recognizes the failure by the missing end of the response.
        serve(socket, request, server, clock).catch(() => socket.terminate());
      });
    },
    destroy() {
      for (const socket of sockets.clients) socket.terminate();
    },
  };
}
