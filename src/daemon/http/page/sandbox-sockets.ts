/**
 * WebSockets of the status page for terminals and logs of sandboxes. A browser has only six
 * connections to a node for everything else, and a terminal would take two of them.
 *
 * The page's own routes decide who may have one, and give out an address that works once. Bytes are
 * binary messages, everything else is JSON.
 */
import type { IncomingMessage } from "node:http";
import type { Duplex } from "node:stream";
import { WebSocketServer, type WebSocket } from "ws";
import { errorText, type Clock, type Log, type Random } from "../../../domain/index.ts";
import type { Revocations } from "../kit/revocations.ts";
import { serveLog } from "./log-socket.ts";
import type { SandboxApi, Visitor } from "./sandbox-api.ts";
import { TerminalSocket, type TerminalPlan } from "./terminal-socket.ts";

export type SocketPlan = Visitor & {
  readonly sandboxId: string;
  /** Without it, the socket carries the log. */
  readonly terminal?: TerminalPlan;
};

export interface SandboxSockets {
  /** Returns the address of the socket, which can be opened once, and soon. */
  prepare(plan: SocketPlan): string;
  /** Takes a request for such a socket. @returns false for any other request */
  upgrade(request: IncomingMessage, socket: Duplex, head: Buffer): boolean;
  close(): void;
}

const PATH = "/ui/sandbox-sockets/";
const TICKET_MS = 30_000;
const PING_MS = 20_000;
/** A pasted text comes as one message. */
const MESSAGE_BYTES = 4 * 1024 * 1024;
/** Tells the page to reconnect, and keeps its shells. */
const SERVICE_RESTART = 1_012;

/** Ends connections whose client has silently gone. */
function keepAlive(socket: WebSocket, clock: Clock): void {
  let isThere = true;
  socket.on("pong", () => (isThere = true));
  const beat = (): void => {
    if (!isThere) return socket.terminate();
    isThere = false;
    socket.ping();
    timer = clock.after(PING_MS, beat);
  };
  let timer = clock.after(PING_MS, beat);
  socket.once("close", () => timer.cancel());
}

export function createSandboxSockets(deps: {
  readonly api: SandboxApi;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  readonly revocations: Revocations;
}): SandboxSockets {
  const { api, clock, random, log, revocations } = deps;
  const plans = new Map<string, SocketPlan>();
  const server = new WebSocketServer({
    noServer: true,
    maxPayload: MESSAGE_BYTES,
    perMessageDeflate: false,
  });
  const readers = new Map<string, TerminalSocket>();

  const serve = async (socket: WebSocket, plan: SocketPlan): Promise<void> => {
    keepAlive(socket, clock);
    socket.on("error", () => undefined);
    const { terminal } = plan;
    if (terminal === undefined) return serveLog({ api, plan, socket });
    await new TerminalSocket({ api, plan, terminal, socket, clock, readers }).run();
  };

  return {
    prepare(plan) {
      const ticket = random.uuid();
      plans.set(ticket, plan);
      clock.after(TICKET_MS, () => plans.delete(ticket));
      return PATH + ticket;
    },
    upgrade(request, connection, head) {
      const { url = "" } = request;
      if (!url.startsWith(PATH)) return false;
      const ticket = url.slice(PATH.length);
      const plan = plans.get(ticket);
      plans.delete(ticket);
      if (plan === undefined) {
        connection.end("HTTP/1.1 404 Not Found\r\nConnection: close\r\n\r\n");
        return true;
      }
      revocations.watch(plan.caller, connection);
      server.handleUpgrade(request, connection, head, (socket) => {
        serve(socket, plan).catch((error: unknown) => {
          const fields = { sandbox_id: plan.sandboxId, error: errorText(error) };
          log.debug("a stream of a sandbox to the page has failed", fields);
          socket.close();
        });
      });
      return true;
    },
    close() {
      for (const socket of server.clients) socket.close(SERVICE_RESTART);
    },
  };
}
