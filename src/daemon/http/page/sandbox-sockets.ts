/**
 * WebSockets of the status page for terminals and logs of sandboxes. A browser has only six
 * connections to a node for everything else, and a terminal would take two of them.
 *
 * The page's own routes decide who may have one, and give out an address that works once, through
 * any node. Bytes are binary messages, everything else is JSON.
 */
import type { IncomingMessage } from "node:http";
import type { Duplex } from "node:stream";
import { WebSocketServer, type WebSocket } from "ws";
import {
  errorText,
  isAppError,
  type Clock,
  type Log,
  type Random,
  LOG_HEADERS,
} from "../../../domain/index.ts";
import { startRequest } from "../forward/client.ts";
import { joinUpgraded } from "../forward/proxy.ts";
import type { SandboxRelay } from "../kit/ports.ts";
import type { Revocations } from "../kit/revocations.ts";
import type { SandboxApi, Visitor } from "./sandbox-api.ts";
import type { ShellOutput } from "./shell-output.ts";
import { TerminalSocket, type TerminalPlan } from "./terminal-socket.ts";
import { readApiError, sendBytes, sendMessage } from "./socket-messages.ts";

export type SocketPlan = Visitor & {
  readonly sandboxId: string;
  /** Without it, the socket carries the log. */
  readonly terminal?: TerminalPlan;
};

export interface SandboxSockets {
  /** Returns the address of the socket, which can be opened once, and soon. */
  prepare(plan: SocketPlan): string;
  /** Reports whether the request is for such a socket. */
  takesUpgrade(request: IncomingMessage): boolean;
  upgrade(request: IncomingMessage, socket: Duplex, head: Buffer): void;
  close(): void;
}

const PATH = "/ui/sandbox-sockets/";
const TICKET_MS = 30_000;
const PING_MS = 20_000;
/** A pasted text comes as one message. */
const MESSAGE_BYTES = 4 * 1024 * 1024;
/** Tells the page to reconnect, and keeps its shells. */
const SERVICE_RESTART = 1_012;
const SILENT_NODE = {
  code: "peer_unreachable",
  detail: "The sandbox's node does not respond. Trying again.",
} as const;

/** Ends connections whose client has silently gone. */
function keepAlive(socket: WebSocket, clock: Clock): void {
  let isThere = true;
  socket.on("pong", () => (isThere = true));
  const beat = (): void => {
    // A socket that waits for its program to read input reads no pongs either.
    if (!isThere && !socket.isPaused) return socket.terminate();
    isThere = socket.isPaused;
    socket.ping();
    timer = clock.after(PING_MS, beat);
  };
  let timer = clock.after(PING_MS, beat);
  socket.once("close", () => timer.cancel());
}

const NOT_FOUND = "HTTP/1.1 404 Not Found\r\nConnection: close\r\n\r\n";

/** The member trusts its connections, so the client gets this one only after the upgrade. */
async function forwardUpgrade(
  connecting: Promise<Duplex>,
  { path, headers: given }: { path: string; headers: IncomingMessage["headers"] },
  from: { client: Duplex; head: Buffer },
): Promise<void> {
  const { client } = from;
  const refuse = () => void client.end(NOT_FOUND);
  client.on("error", () => undefined);
  const connection = await connecting.catch(() => undefined);
  if (connection === undefined) return refuse();
  connection.on("error", () => undefined);
  if (client.destroyed) return void connection.destroy();
  client.once("close", () => connection.destroy());
  const own = Object.entries(given).filter(([name]) => name.startsWith("sec-websocket-"));
  const fixed = { host: "localhost", connection: "upgrade", upgrade: "websocket" };
  startRequest(connection, {
    method: "GET",
    path,
    headers: { ...Object.fromEntries(own), ...fixed },
  })
    .on("error", refuse)
    .once("response", refuse)
    .once(
      "upgrade",
      (response, server, first) => void joinUpgraded(response, from, { server, first }),
    );
}

/** A large log would keep the browser busy with lines that it does not keep. */
const MAX_LINES = 10_000;

interface LogSocketDeps {
  readonly api: SandboxApi;
  readonly plan: Visitor & { readonly sandboxId: string };
  readonly socket: WebSocket;
}

/**
 * Sends a sandbox's log over a WebSocket while it grows. Resolves when the log has ended, or its
 * reader has disconnected.
 */
async function serveLog({ api, plan, socket }: LogSocketDeps): Promise<void> {
  const left = new AbortController();
  socket.once("close", () => left.abort());
  const { caller, from, sandboxId } = plan;
  const call = { caller, from, path: `/log?follow=true&tail=${MAX_LINES}`, signal: left.signal };
  const response = await api.send(sandboxId, call);
  if (response.ok && response.body !== null) {
    sendMessage(socket, { opened: { isCut: Number(response.headers.get(LOG_HEADERS.start)) > 0 } });
    const reader = response.body.getReader();
    left.signal.addEventListener("abort", () => void reader.cancel().catch(() => undefined));
    for (let part = await reader.read(); !part.done; part = await reader.read()) {
      await sendBytes(socket, part.value as Uint8Array);
    }
    sendMessage(socket, { ended: true });
  } else sendMessage(socket, { error: await readApiError(response) });
  socket.close();
}

export function createSandboxSockets(deps: {
  readonly api: SandboxApi;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  readonly revocations: Revocations;
  /** Absent without other nodes. */
  readonly node?: { readonly nodeId: string; readonly relay: Pick<SandboxRelay, "connect"> };
}): SandboxSockets {
  const { api, clock, random, log, revocations, node } = deps;
  const plans = new Map<string, SocketPlan>();
  const server = new WebSocketServer({
    noServer: true,
    maxPayload: MESSAGE_BYTES,
    perMessageDeflate: false,
  });
  const outputs = new Map<string, ShellOutput>();

  const serve = async (socket: WebSocket, plan: SocketPlan): Promise<void> => {
    keepAlive(socket, clock);
    socket.on("error", () => undefined);
    const { terminal } = plan;
    if (terminal === undefined) return serveLog({ api, plan, socket });
    await new TerminalSocket({ api, plan, terminal, socket, clock, random, outputs }).run();
  };

  return {
    prepare(plan) {
      const ticket = random.uuid();
      plans.set(ticket, plan);
      clock.after(TICKET_MS, () => plans.delete(ticket));
      return PATH + ticket + (node ? `?node=${encodeURIComponent(node.nodeId)}` : "");
    },
    takesUpgrade: ({ url = "" }) => url.startsWith(PATH),
    upgrade(request, connection, head) {
      const { url = "" } = request;
      const [ticket = "", query] = url.slice(PATH.length).split("?", 2);
      const nodeId = new URLSearchParams(query).get("node");
      if (node !== undefined && nodeId !== null && nodeId !== node.nodeId) {
        const target = { path: PATH + encodeURIComponent(ticket), headers: request.headers };
        void forwardUpgrade(node.relay.connect(nodeId), target, { client: connection, head });
        return;
      }
      const plan = plans.get(ticket);
      plans.delete(ticket);
      if (plan === undefined) {
        connection.end(NOT_FOUND);
        return;
      }
      revocations.watch(plan.caller, connection);
      server.handleUpgrade(request, connection, head, (socket) => {
        serve(socket, plan).catch((error: unknown) => {
          const fields = { sandbox_id: plan.sandboxId, error: errorText(error) };
          log.debug("a stream of a sandbox to the page has failed", fields);
          if (isAppError(error, SILENT_NODE.code)) sendMessage(socket, { error: SILENT_NODE });
          socket.close();
        });
      });
    },
    close() {
      for (const socket of server.clients) socket.close(SERVICE_RESTART);
    },
  };
}
