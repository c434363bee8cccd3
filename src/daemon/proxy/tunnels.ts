/** Opens TLS sessions, and tunnels through HTTP and SOCKS5 proxies, on connections that exist. */
import { once } from "node:events";
import { isIP, isIPv6, type Socket } from "node:net";
import { connect, type ConnectionOptions, type SecureContext, type TLSSocket } from "node:tls";
import { SocksClient } from "socks";
import type { Clock, UpstreamProxy } from "../../domain/index.ts";
import { ignoreError, peek } from "./sockets.ts";

export const CONNECT_MS = 20_000;
const MAX_RESPONSE_BYTES = 16_384;
const PROXY_PORTS: Readonly<Record<string, number>> = { "http:": 80, "https:": 443 };
const SOCKS_PORT = 1_080;

export interface Endpoint {
  readonly host: string;
  readonly port: number;
}

export function toProxyEndpoint(proxy: UpstreamProxy): Endpoint {
  const { hostname, port, protocol } = new URL(proxy.url);
  return {
    host: hostname.replaceAll(/[[\]]/g, "").toLowerCase(),
    port: Number(port || (PROXY_PORTS[protocol] ?? SOCKS_PORT)),
  };
}

/** Destroys the socket unless the event comes in time. */
export async function awaitReady<T extends Socket>(
  socket: T,
  event: string,
  clock: Clock,
  timeoutMs = CONNECT_MS,
): Promise<T> {
  const timer = clock.after(timeoutMs, () =>
    socket.destroy(new Error("the connection has timed out")),
  );
  const closed = once(socket.on("error", ignoreError), "close").then(() =>
    Promise.reject(new Error("the connection was closed")),
  );
  await Promise.race([once(socket, event), closed]).finally(() => timer.cancel());
  return socket;
}

/** Verifies the certificate, whatever NODE_TLS_REJECT_UNAUTHORIZED says. */
export const startTls = (
  socket: Socket,
  host: string,
  clock: Clock,
  options: ConnectionOptions,
): Promise<TLSSocket> =>
  awaitReady(
    connect({
      ...options,
      socket,
      host,
      servername: isIP(host) === 0 ? host : undefined,
      rejectUnauthorized: true,
    }),
    "secureConnect",
    clock,
  );

/** @param connection to the proxy */
export async function openTunnel(
  connection: Socket,
  proxy: UpstreamProxy,
  destination: Endpoint,
  { clock, secureContext }: { clock: Clock; secureContext: SecureContext },
): Promise<Socket> {
  const url = new URL(proxy.url);
  const endpoint = toProxyEndpoint(proxy);
  const [userId, password] = [url.username, url.password].map(decodeURIComponent);
  const { ca, server_name = endpoint.host } = proxy.tls ?? {};
  const socket =
    proxy.tls || url.protocol === "https:"
      ? await startTls(connection, server_name, clock, ca ? { ca } : { secureContext })
      : connection;
  if (url.protocol.startsWith("socks")) {
    await SocksClient.createConnection({
      command: "connect",
      proxy: { ...endpoint, type: 5, userId, password },
      destination,
      existing_socket: socket,
      timeout: CONNECT_MS,
    });
    return socket;
  }
  const authority = `${isIPv6(destination.host) ? `[${destination.host}]` : destination.host}:${destination.port}`;
  const login = userId
    ? `Proxy-Authorization: Basic ${Buffer.from(`${userId}:${password}`).toString("base64")}\r\n`
    : "";
  socket.write(`CONNECT ${authority} HTTP/1.1\r\nHost: ${authority}\r\n${login}\r\n`);
  const head = await peek(
    socket,
    clock,
    CONNECT_MS,
    (bytes) =>
      /^.*?\r\n\r\n/s.exec(bytes.toString("latin1", 0, MAX_RESPONSE_BYTES))?.[0] ??
      (bytes.length < MAX_RESPONSE_BYTES ? undefined : ""),
  );
  const [, status = "no HTTP"] = /^HTTP\/1\.[01] (\d{3})/.exec(head ?? "") ?? [];
  if (head === undefined || !status.startsWith("2"))
    throw new Error(`the upstream proxy has responded with ${status}`);
  socket.read(head.length);
  return socket;
}
