/** Opens the listeners: TCP, and the unix socket for local administration. */
import { chmod, lstat, unlink } from "node:fs/promises";
import {
  createServer,
  type IncomingMessage,
  type RequestListener,
  type Server,
  type ServerOptions,
  type ServerResponse,
} from "node:http";
import { connect } from "node:net";
import type { Duplex } from "node:stream";
import { getRequestListener } from "@hono/node-server";
import { AppError, type Clock, type Log, withTimeLimit } from "../../../domain/index.ts";
import { announcesBody } from "../../../system/announces-body.ts";
import { openSocketAddress } from "../../../system/socket-address.ts";
import {
  MAX_HEADER_BYTES,
  MAX_MEMBER_HEADER_BYTES,
  limitHeadersBySize,
} from "../kit/header-limits.ts";
import { problem } from "../kit/response.ts";
import type { HttpApp } from "./app.ts";
import type { Gateway } from "../gateway/gateway.ts";
import { createRouteSockets, type RouteSockets } from "./route-sockets.ts";
import type { Certificate } from "../../host/tls-certificate.ts";
import type { Bindings, ListenerKind, Peer } from "../kit/ports.ts";
import type { SandboxSockets } from "../page/sandbox-sockets.ts";
import { createSocketUserCheck, type CheckSocketUser } from "./socket-users.ts";
import { createTlsListener, type TlsListener } from "./tls-listener.ts";
import { OPEN, type RoutePolicy } from "../kit/route-table.ts";

/**
 * A request's headers must arrive within this time, and a body within `REQUEST_MS`. A streamed body
 * only has to send some data within that time.
 */
const HEADERS_MS = 10_000;
const REQUEST_MS = 30_000;
/**
 * Google's load balancers keep idle connections for 10 minutes, and other clients for less. None
 * must find a connection closed as it sends a request.
 */
const KEEP_ALIVE_MS = 620_000;
/** Connections that the kernel holds until they are accepted. One more is delayed by a second. */
const BACKLOG = 4_096;
const SOCKET_MODE = 0o660;
const PROBE_MS = 1_000;
const IDLE_CHECK_MS = 25;

const ignore = (): void => undefined;

export interface ListenerDeps {
  readonly app: HttpApp;
  /** Takes the requests for sandboxes. */
  readonly gateway?: Gateway;
  /** Takes the page's WebSockets. */
  readonly sockets?: SandboxSockets;
  /** Takes the WebSockets of the API. Members forward those as plain requests. */
  readonly routeSockets?: RouteSockets;
  /** Only the listener for TCP needs this. */
  readonly checkSocketUser?: CheckSocketUser;
  readonly clock: Clock;
}

export interface ListenOptions extends ListenerDeps {
  readonly host: string;
  /** 0 selects a free port. */
  readonly port: number;
  /** Without a path there is no unix socket. */
  readonly socketPath?: string;
  /** Without a certificate the port speaks plain HTTP. */
  readonly certificate?: Certificate;
  readonly log: Log;
}

export interface Listening {
  readonly address: string;
  readonly port: number;
  /** `http://host:port`, as reachable by a browser on this host. */
  readonly url: string;
  /** Replaces the certificate. */
  renew(certificate: Certificate): void;
  /** Time at which the certificate ends. Undefined without one. */
  certificateEnd(): number | undefined;
  /** Path of the unix socket. Client commands find it in `<data>/daemon.json`. */
  readonly socket?: string;
  /**
   * Stops accepting requests, ends event streams, and closes the remaining connections after
   * `graceMs`.
   */
  close(graceMs: number): Promise<void>;
}

/** @throws AppError config_invalid with the cause when the address or the socket can't be used */
export async function listen(given: ListenOptions): Promise<Listening> {
  const options = {
    ...given,
    routeSockets: createRouteSockets(given.app.findPolicy, given.clock),
    checkSocketUser: createSocketUserCheck(given),
  };
  let { certificate } = options;
  const secure = certificate === undefined ? undefined : createSecureListener(options, certificate);
  const tcp = secure?.server ?? createListener(options, "tcp");
  const unix = options.socketPath === undefined ? undefined : createListener(options, "unix");
  try {
    await start(tcp, { host: options.host, port: options.port });
    if (unix !== undefined && options.socketPath !== undefined) {
      await startSocket(unix, options.socketPath, options.clock);
    }
  } catch (error) {
    tcp.close();
    throw error;
  }
  const bound = tcp.address();
  const { address, port } =
    typeof bound === "object" && bound !== null ? bound : { address: options.host, port: 0 };
  const reachable = address === "0.0.0.0" ? "127.0.0.1" : address === "::" ? "::1" : address;
  const url = `${secure === undefined ? "http" : "https"}://${reachable.includes(":") ? `[${reachable}]` : reachable}:${port}`;
  const servers = unix === undefined ? [tcp] : [tcp, unix];
  for (const server of servers) server.on("connection", () => options.app.gate.accepted());
  let closing: Promise<void> | undefined;
  return {
    address,
    port,
    url,
    ...(options.socketPath === undefined ? {} : { socket: options.socketPath }),
    renew: (next) => secure?.renew((certificate = next)),
    certificateEnd: () => certificate?.expiresAt,
    close: (graceMs) => (closing ??= closeAll(servers, { ...options, secure }, graceMs)),
  };
}

/** Node.js has one limit for all requests, which is too short for streamed bodies. */
function boundBodyTime(
  request: IncomingMessage,
  response: ServerResponse,
  { upload }: RoutePolicy,
  clock: Clock,
): void {
  if (upload?.interactive === true) return;
  if (upload !== undefined) {
    // HTTP/2 has many requests on a connection, and the time is that of one.
    const timed = request.httpVersionMajor > 1 ? request : request.socket;
    const onSilence = (): void => {
      // With unread bytes it is the handler that waits, and its client needs the response.
      const isWaiting = request.readableLength > 0 && !response.writableEnded;
      if (isWaiting) timed.setTimeout(REQUEST_MS, onSilence);
      else timed.destroy();
    };
    timed.setTimeout(REQUEST_MS, onSilence);
    // Without a listener, Node.js itself destroys a silent socket.
    response.on("timeout", () => undefined);
    request.once("end", () => timed.setTimeout(0));
    return;
  }
  if (request.complete) return;
  const timer = clock.after(REQUEST_MS, () => {
    if (request.complete) return;
    if (request.httpVersionMajor > 1) return void request.destroy();
    const { socket } = request;
    if (!response.headersSent)
      socket.write("HTTP/1.1 408 Request Timeout\r\nConnection: close\r\n\r\n");
    socket.destroy();
  });
  const cancel = () => timer.cancel();
  request.once("end", cancel);
  response.once("close", cancel);
}

const OPTIONS = {
  maxHeaderSize: MAX_HEADER_BYTES,
  headersTimeout: HEADERS_MS,
  requestTimeout: 0,
  keepAliveTimeout: KEEP_ALIVE_MS,
} as const;

/**
 * An offer of another protocol is ignored if the request has a body, or if nothing here takes it.
 * HTTP leaves that to the server. curl's `--http2` and some libraries offer HTTP/2 with every request.
 */
const toServerOptions = ({ gateway, sockets, routeSockets }: ListenerDeps): ServerOptions => ({
  ...OPTIONS,
  shouldUpgradeCallback: (request) =>
    !announcesBody(request) &&
    [gateway, sockets, routeSockets].some((taker) => taker?.takesUpgrade(request) === true),
});

/** Creates a server that does not listen yet. */
export function createListener(deps: ListenerDeps, listener: ListenerKind): Server {
  const options = toServerOptions(deps);
  if (listener === "member") options.maxHeaderSize = MAX_MEMBER_HEADER_BYTES;
  const server = createServer(options, requestListener(deps, listener));
  return withUpgrades(limitHeadersBySize(server), deps, listener);
}

function createSecureListener(deps: ListenerDeps, certificate: Certificate): TlsListener {
  const secure = createTlsListener(
    certificate,
    toServerOptions(deps),
    requestListener(deps, "tcp"),
  );
  withUpgrades(limitHeadersBySize(secure.server), deps, "tcp");
  return secure;
}

/** Calls `serve` at once, unless the groups of the connection's user have to be read. */
function withPeer(
  { app, checkSocketUser }: ListenerDeps,
  listener: ListenerKind,
  { socket }: IncomingMessage,
  serve: (peer: Peer) => void,
): void {
  const isSocketUser = listener === "tcp" && app.isOpen() && (checkSocketUser?.(socket) ?? false);
  if (typeof isSocketUser === "boolean") return serve({ listener, isSocketUser });
  void isSocketUser.then((result) => {
    if (!socket.destroyed) serve({ listener, isSocketUser: result });
  });
}

function withUpgrades(server: Server, deps: ListenerDeps, listener: ListenerKind): Server {
  const { gateway, sockets, routeSockets } = deps;
  // The listener's own server may expect TLS.
  const inMemory = limitHeadersBySize(createServer(OPTIONS, requestListener(deps, listener)));
  return server.on("upgrade", (request: IncomingMessage, socket: Duplex, head: Buffer) => {
    // The server has removed its own listener.
    socket.on("error", ignore);
    withPeer(deps, listener, request, (peer) => {
      if (gateway?.takesUpgrade(request) === true) gateway.upgrade(request, socket, head, peer);
      else if (sockets?.takesUpgrade(request) === true) sockets.upgrade(request, socket, head);
      else routeSockets?.upgrade(request, socket, head, inMemory);
    });
  });
}

const createHandler = (app: HttpApp, peer: Peer) =>
  getRequestListener((request, env) => app.fetch(request, Object.assign(env, peer) as Bindings), {
    // Only malformed requests get here, with an invalid target or Host.
    errorHandler: (error) =>
      problem(
        new AppError("invalid_request", "the request line or Host is malformed", {
          cause: error,
        }),
        "",
      ),
  });

function requestListener(deps: ListenerDeps, listener: ListenerKind): RequestListener {
  const { app, gateway, clock } = deps;
  const handleSocketUser = createHandler(app, { listener, isSocketUser: true });
  const handleOther = createHandler(app, { listener });
  const enter = (request: IncomingMessage, response: ServerResponse, peer: Peer): void => {
    const handle = peer.isSocketUser === true ? handleSocketUser : handleOther;
    const isForPort = gateway?.takes(request) === true;
    const path = request.url?.split("?", 1)[0] ?? "";
    const policy = isForPort ? OPEN : app.findPolicy(request.method ?? "GET", path);
    const serve = () => {
      if (isForPort) {
        gateway.serve(request, response, peer);
        return undefined;
      }
      // The other member has set the limits.
      if (listener !== "member" && request.method !== "GET" && request.method !== "HEAD") {
        boundBodyTime(request, response, policy, clock);
      }
      return handle(request, response);
    };
    app.gate.enter({ request, response, path, isForPort, policy }, listener, serve);
  };
  return (request, response) =>
    withPeer(deps, listener, request, (peer) => enter(request, response, peer));
}

function start(server: Server, where: { host: string; port: number } | { path: string }) {
  const name = "path" in where ? where.path : `${where.host}:${where.port}`;
  return new Promise<void>((resolve, reject) => {
    const fail = (cause: Error): void => {
      const isTaken = "code" in cause && cause.code === "EADDRINUSE";
      const hint = "another daemon may run on this host; --listen 127.0.0.1:0 selects a free port";
      const meta = isTaken ? { hint } : {};
      reject(new AppError("config_invalid", `cannot listen on ${name}`, { cause, meta }));
    };
    server.once("error", fail);
    server.listen({ ...where, backlog: BACKLOG }, () => {
      server.off("error", fail);
      resolve();
    });
  });
}

async function startSocket(server: Server, path: string, clock: Clock): Promise<void> {
  const address = openSocketAddress(path);
  try {
    await removeStale(path, address.path, clock);
    await start(server, { path: address.path });
  } catch (error) {
    address.close();
    throw error;
  }
  // The server removes its socket by this address.
  server.once("close", address.close);
  await chmod(path, SOCKET_MODE);
}

/**
 * Removes the socket file of a dead daemon.
 * @throws AppError config_invalid when a process listens on it, or when it is not a socket
 */
async function removeStale(path: string, address: string, clock: Clock): Promise<void> {
  const found = await lstat(path).catch(() => undefined);
  if (found === undefined) return;
  if (!found.isSocket()) throw new AppError("config_invalid", `${path} exists and is not a socket`);
  if (await isListening(address, clock)) {
    throw new AppError("config_invalid", `another daemon listens on ${path}`);
  }
  await unlink(path);
}

async function isListening(path: string, clock: Clock): Promise<boolean> {
  const socket = connect({ path });
  const connecting = new Promise<boolean>((resolve) => {
    socket.once("connect", () => resolve(true)).once("error", () => resolve(false));
  });
  const isAccepted = await withTimeLimit(connecting, { clock, ms: PROBE_MS });
  socket.destroy();
  // If the connection is neither accepted nor refused in time, the daemon is hanging, not gone.
  return isAccepted ?? true;
}

async function closeAll(
  servers: readonly Server[],
  { app, clock, log, secure, routeSockets }: ListenOptions & { readonly secure?: TlsListener },
  graceMs: number,
): Promise<void> {
  const closed = servers.map(
    (server) => new Promise<void>((resolve) => server.close(() => resolve())),
  );
  app.streams.closeAll();
  let open = true;
  // Connections become idle one by one as their last responses are sent.
  const closeIdle = (): void => {
    for (const server of servers) server.closeIdleConnections();
    if (open) clock.after(IDLE_CHECK_MS, closeIdle);
  };
  closeIdle();
  secure?.closeSessions();
  const timer = clock.after(graceMs, () => {
    log.warn("closed the remaining connections after the grace period", { grace_ms: graceMs });
    for (const server of servers) server.closeAllConnections();
    secure?.destroySessions();
    routeSockets?.destroy();
  });
  await Promise.all(closed);
  open = false;
  timer.cancel();
}
