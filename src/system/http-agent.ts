/** Agents for the HTTP client of Node.js that open their connections with `connectTcp`. */
import { Agent as PlainAgent, type ClientRequestArgs } from "node:http";
import { Agent as SecureAgent, type AgentOptions } from "node:https";
import type { Duplex } from "node:stream";
import { TLSSocket } from "node:tls";
import { KEEP_ALIVE_MS, connectTcp, type Connect } from "./tcp.ts";

export interface ConnectSignal {
  /**
   * An option of a request that ends its attempts to connect. Destroying a request has no effect
   * until it has a connection.
   */
  readonly connectSignal?: AbortSignal | undefined;
}

type OnConnection = (error: Error | null, connection?: Duplex) => void;

/**
 * Node.js fails a request whose connection is established and has unread bytes, because it takes
 * them for a stale response. On a new TLS connection they are the server's handshake or its session
 * tickets. No option turns that check off, so this skips it for the connection's first request.
 */
export function allowHandshakeBytes(connection: Duplex | undefined): void {
  if (!(connection instanceof TLSSocket)) return;
  const handle = (connection as { _handle?: { hasPendingRead?: () => boolean } | null })._handle;
  if (!handle) return;
  handle.hasPendingRead = () => {
    delete handle.hasPendingRead;
    return false;
  };
}

/** @param connectMs limits the TCP connection, without the handshake of TLS */
export function createAgent(
  protocol: string,
  connectMs: number,
  options: AgentOptions = {},
  connect: Connect = connectTcp,
): PlainAgent {
  const isSecure = protocol === "https:";
  // An agent sets the keepalive of the connections that it keeps, by default to one second.
  const all = { keepAliveMsecs: KEEP_ALIVE_MS, ...options };
  const agent = isSecure ? new SecureAgent(all) : new PlainAgent(all);
  const startTls = agent.createConnection.bind(agent);
  const destroy = agent.destroy.bind(agent);
  const connecting = new Set<AbortController>();

  const open = async (request: ClientRequestArgs & ConnectSignal): Promise<Duplex | undefined> => {
    const { host, port, lookup, connectSignal } = request;
    connectSignal?.throwIfAborted();
    const stop = new AbortController();
    const onAbort = () => stop.abort(connectSignal?.reason);
    connectSignal?.addEventListener("abort", onAbort);
    connecting.add(stop);
    try {
      const target = { host: host ?? "localhost", port: Number(port), lookup };
      const socket = await connect({ ...target, timeoutMs: connectMs, signal: stop.signal });
      return isSecure ? (startTls(Object.assign(request, { socket })) ?? undefined) : socket;
    } finally {
      connecting.delete(stop);
      connectSignal?.removeEventListener("abort", onAbort);
    }
  };
  return Object.assign(agent, {
    createConnection(request: ClientRequestArgs, done: OnConnection) {
      open(request).then((connection) => {
        allowHandshakeBytes(connection);
        done(null, connection);
      }, done);
    },
    destroy() {
      for (const stop of connecting) stop.abort(new Error("the client was closed"));
      destroy();
    },
  });
}
