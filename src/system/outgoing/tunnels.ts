/** Opens TLS sessions, and tunnels through HTTP and SOCKS5 proxies, on connections that exist. */
import { once } from "node:events";
import { isIP, isIPv6, type Socket } from "node:net";
import { connect, type ConnectionOptions, type SecureContext, type TLSSocket } from "node:tls";
import { type Clock, type UpstreamProxy, errorText, withTimeLimit } from "../../domain/index.ts";
import { peek } from "./peek.ts";
import { type Endpoint, readLogin, speaksHttp, toEndpoint } from "./proxies.ts";
import { ProxyError, connectionError, loginError, statusError } from "./proxy-error.ts";

export const CONNECT_MS = 20_000;
const MAX_RESPONSE_BYTES = 16_384;

interface TunnelDeps {
  readonly clock: Clock;
  /** The authorities of a proxy that itself speaks TLS. */
  readonly secureContext: SecureContext | undefined;
  /** For each step. */
  readonly timeoutMs?: number;
}

/** Destroys the socket unless the event comes in time. */
export async function awaitReady<T extends Socket>(
  socket: T,
  event: string,
  clock: Clock,
  timeoutMs = CONNECT_MS,
): Promise<T> {
  const closed = once(
    socket.on("error", () => undefined),
    "close",
  ).then(() => Promise.reject(new Error("the connection was closed")));
  const ready = Promise.race([once(socket, event), closed]);
  if ((await withTimeLimit(ready, { clock, ms: timeoutMs })) === undefined) {
    const error = new Error("the connection has timed out");
    socket.destroy(error);
    throw error;
  }
  return socket;
}

/** Verifies the certificate, whatever NODE_TLS_REJECT_UNAUTHORIZED says. */
export const startTls = (
  socket: Socket,
  host: string,
  clock: Clock,
  options: ConnectionOptions,
  timeoutMs = CONNECT_MS,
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
    timeoutMs,
  );

export const formatEndpoint = ({ host, port }: Endpoint): string =>
  `${isIPv6(host) ? `[${host}]` : host}:${port}`;

export function toLoginHeaders(url: string): Record<string, string> {
  const login = readLogin(url);
  if (login === undefined) return {};
  return { "Proxy-Authorization": `Basic ${Buffer.from(login).toString("base64")}` };
}

/** Makes a connection to a proxy ready for requests. @throws ProxyError */
export async function greetProxy(
  connection: Socket,
  { url, tls }: UpstreamProxy,
  { clock, secureContext, timeoutMs }: TunnelDeps,
): Promise<Socket> {
  if (tls === undefined && new URL(url).protocol !== "https:") return connection;
  const { ca, server_name = toEndpoint(url).host } = tls ?? {};
  return startTls(connection, server_name, clock, ca ? { ca } : { secureContext }, timeoutMs).catch(
    (error: unknown) => Promise.reject(connectionError(url, error)),
  );
}

async function openSocksTunnel(
  socket: Socket,
  url: string,
  destination: Endpoint,
  timeout: number,
): Promise<void> {
  const { SocksClient } = await import("socks");
  const { username, password: encoded } = new URL(url);
  const [userId, password] = [username, encoded].map(decodeURIComponent);
  await SocksClient.createConnection({
    command: "connect",
    proxy: { ...toEndpoint(url), type: 5, userId, password },
    destination,
    existing_socket: socket,
    timeout,
  }).catch((error: unknown) => {
    const text = errorText(error);
    if (/authentication/i.test(text)) throw loginError(url);
    const failure = text.includes("NotAllowed") ? "refused" : "server";
    throw new ProxyError(url, failure, `gave no tunnel to ${formatEndpoint(destination)}: ${text}`);
  });
}

/** @param connection to the proxy @throws ProxyError */
export async function openTunnel(
  connection: Socket,
  proxy: UpstreamProxy,
  destination: Endpoint,
  deps: TunnelDeps,
): Promise<Socket> {
  const { url } = proxy;
  const { clock, timeoutMs = CONNECT_MS } = deps;
  const socket = await greetProxy(connection, proxy, deps);
  if (!speaksHttp(url)) {
    await openSocksTunnel(socket, url, destination, timeoutMs);
    return socket;
  }
  const target = formatEndpoint(destination);
  const headers = Object.entries({ Host: target, ...toLoginHeaders(url) });
  socket.write(
    `CONNECT ${target} HTTP/1.1\r\n${headers.map((header) => `${header.join(": ")}\r\n`).join("")}\r\n`,
  );
  const head = await peek(
    socket,
    clock,
    timeoutMs,
    (bytes) =>
      /^.*?\r\n\r\n/s.exec(bytes.toString("latin1", 0, MAX_RESPONSE_BYTES))?.[0] ??
      (bytes.length < MAX_RESPONSE_BYTES ? undefined : ""),
  );
  const [, status] = /^HTTP\/1\.[01] (\d{3})/.exec(head ?? "") ?? [];
  if (head === undefined || status === undefined)
    throw new ProxyError(url, "silent", `has sent no response of HTTP for ${target}`);
  if (!status.startsWith("2")) throw statusError(url, Number(status), target);
  socket.read(head.length);
  return socket;
}
